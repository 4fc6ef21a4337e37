//! A hash of all that a restore needs of the cluster's records (pure). When it changes, the cluster is backed up.
//!
//! Every record of the store counts, with all its fields, so a new kind or field needs no line here. [`EXCEPTIONS`] has what
//! changes without a command, and what a restored cluster finds out again. Forgetting one of those costs backups, but no data.
//!
//! The keys of Consul's clients, the catalog, etcd and ZooKeeper are no records. They can be large and change all the time,
//! so keys have a [hash of their own](super::Records::keys_hash), which causes backups less often. The catalog causes none.

use std::collections::BTreeMap;

use record::Raw;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use super::records::{ATTEMPTS, REPOSITORY, SERVICE, SETTINGS};
use crate::{ingress, keys, project_store, volumes};

/// What a restore needs of a record.
#[derive(Clone, Copy)]
enum Needed {
    Nothing,
    /// That it exists, and these fields. The rest is a report.
    Only(&'static [&'static str]),
    /// All fields but these.
    AllBut(&'static [&'static str]),
    /// All of it, unless it has this field. Then nothing.
    Without(&'static str),
}

/// A kind of record. A name that ends with a slash stands for all keys below it.
type Exception = (&'static str, Needed);

/// The kinds that don't count in full, by the beginning that their keys share.
const EXCEPTIONS: [(&str, &[Exception]); 2] = [("sched/", OF_SCHEDULER), ("", OF_OTHERS)];

const OF_SCHEDULER: &[Exception] = &[
    // What hosts report.
    (keys::HOST, Needed::Only(&["id"])),
    (keys::LIVE, Needed::Nothing),
    (keys::SERVED, Needed::Nothing),
    (keys::STANDBY_REPORT, Needed::Nothing),
    (keys::STATUS, Needed::Nothing),
    ("call/", Needed::Nothing),
    // What the leader plans and observes.
    (keys::ASSIGN, Needed::Nothing),
    (keys::ENTRY, Needed::Nothing),
    (keys::INCIDENT, Needed::Nothing),
    (keys::JOURNAL, Needed::Nothing),
    (keys::LEADER, Needed::Nothing),
    (keys::LOST, Needed::Nothing),
    (keys::PROGRESS, Needed::Nothing),
    (keys::RISK, Needed::Nothing),
    (keys::ROUND, Needed::Nothing),
    (keys::STANDBY, Needed::AllBut(&["revision", "misfit", "failure", "failed_at"])),
    (keys::VOLUME, Needed::AllBut(&["data", "stamp"])),
    (volumes::KEY, Needed::AllBut(&["list"])),
    ("alert/hook/", Needed::AllBut(&["outbox"])),
    ("alert/ledger", Needed::Nothing),
    // These change with probes, failovers and each attempt to get a certificate.
    (ingress::ENTRANCE, Needed::Only(&["may_hide_wildcard", "is_proxied"])),
    (ingress::NAME, Needed::Only(&["certificate"])),
    (ingress::OCCUPIED, Needed::Nothing),
    // Each backup writes these, and must not cause the next one.
    (ATTEMPTS, Needed::Nothing),
    (REPOSITORY, Needed::AllBut(&["known", "damage"])),
    (SERVICE, Needed::AllBut(&["last", "usual", "tested", "test_depth", "test_failure"])),
    (SETTINGS, Needed::AllBut(&["histories"])),
    ("backup/turn/", Needed::Nothing),
];

const OF_OTHERS: &[Exception] = &[
    // The keys of `x-store` are a project's elections.
    (project_store::ALL, Needed::Nothing),
    // Hosts write their addresses and names again, and the leader those of services. Source: `overlay::records`.
    ("block/", Needed::Nothing),
    ("check", Needed::Nothing),
    ("found/", Needed::Nothing),
    ("host/", Needed::Nothing),
    ("name/", Needed::Nothing),
    ("request/", Needed::Nothing),
    ("revision/", Needed::Nothing),
    ("surroundings/", Needed::Nothing),
    ("traffic/peer/", Needed::Nothing),
    ("traffic/relay/", Needed::Nothing),
    ("traffic/report/", Needed::Nothing),
    // Source: `acl::records`.
    ("acl/epoch", Needed::Nothing),
    ("acl/seen/", Needed::Nothing),
    ("acl/survey", Needed::Nothing),
    ("acl/token/", Needed::Without("auth_method")), // a workload logs in again
    ("acl/version", Needed::Nothing),
    // The other side announces these. Source: `datacenters::records`.
    ("datacenters/link/", Needed::AllBut(&["directory", "ranks", "dismissed"])),
];

/// The hashes of the records that count, by their keys.
#[derive(Debug, Default)]
pub struct Fingerprint(BTreeMap<String, u64>);

impl Fingerprint {
    /// Takes any record of the store, with its whole key. It is `None` if it is gone, or if it ends with a lease.
    pub fn apply(&mut self, key: &str, record: Option<&Raw>) {
        match record.and_then(|record| hash(key, record)) {
            Some(hash) => self.0.insert(key.to_owned(), hash),
            None => self.0.remove(key),
        };
    }

    /// The same on every server that has these records, so a new leader repeats no backup.
    pub fn text(&self) -> String {
        format!("{:x}", self.0.values().fold(0, |sum: u64, hash| sum.wrapping_add(*hash)))
    }
}

fn exception(key: &str) -> Option<Needed> {
    EXCEPTIONS.into_iter().find_map(|(beginning, kinds)| {
        let rest = key.strip_prefix(beginning)?;
        let mut matching = kinds
            .iter()
            .filter(|(kind, _)| rest == *kind || kind.ends_with('/') && rest.starts_with(kind));
        matching.next().map(|(_, needed)| *needed)
    })
}

/// `None` if a restore doesn't need the record.
fn hash(key: &str, record: &Raw) -> Option<u64> {
    let selected = match exception(key) {
        None => None,
        Some(Needed::Nothing) => return None,
        Some(Needed::Without(field)) => {
            let fields = serde_json::from_slice::<Map<String, Value>>(&record.0);
            if fields.is_ok_and(|fields| fields.contains_key(field)) {
                return None;
            }
            None
        }
        Some(Needed::Only(names)) => select(record, |name| names.contains(&name)),
        Some(Needed::AllBut(names)) => select(record, |name| !names.contains(&name)),
    };
    let value = selected.as_ref().map_or(&record.0[..], String::as_bytes);

    let digest = Sha256::new().chain_update(key).chain_update([0]).chain_update(value).finalize();
    digest.first_chunk().copied().map(u64::from_le_bytes)
}

/// The record with only some fields. `None` if it has a form without fields, in which case all of it counts.
fn select(record: &Raw, is_needed: impl Fn(&str) -> bool) -> Option<String> {
    let mut fields: Map<String, Value> = serde_json::from_slice(&record.0).ok()?;
    fields.retain(|name, _| is_needed(name));
    fields.sort_keys();
    Some(Value::Object(fields).to_string())
}

#[cfg(test)]
mod tests {
    use record::Record;
    use serde_json::json;

    use super::*;
    use crate::backups::{History, RepositoryRecord, ServiceRecord, Settings, Target};
    use crate::ingress::{Entrance, Issued, Name};
    use crate::standby::Standby;
    use crate::{Host, VolumeHost};

    fn text_of(key: &str, record: &Raw) -> String {
        let mut fingerprint = Fingerprint::default();
        fingerprint.apply(key, Some(record));
        fingerprint.text()
    }

    /// Whether this change of one of the scheduler's records causes a backup.
    fn counts<T: Record + Default>(key: &str, change: impl FnOnce(&mut T)) -> bool {
        let mut record = T::default();
        let before = Raw::of(&record);
        change(&mut record);
        let after = Raw::of(&record);

        assert_ne!(before, after);
        text_of(&keys::full(key), &before) != text_of(&keys::full(key), &after)
    }

    #[test]
    fn a_record_of_any_kind_counts_when_it_comes_changes_and_goes() {
        for key in [
            "sched/secret/shop",
            "sched/ingress/zone/example.com",
            "sched/ingress/settings",
            "sched/ingress/account",
            "sched/project/shop",
            "sched/settings/h1",
            "sched/options/fleet",
            "sched/alert/hook/slack",
            "acl/token/1",
            "access/cluster",
            "datacenters/link/west",
            "networks",
            "traffic/stage",
            // Kinds that don't exist yet, also with names that begin like those of exceptions.
            "sched/new/a",
            "sched/rounding",
            "sched/name/a",
            "checksums/a",
        ] {
            let mut fingerprint = Fingerprint::default();
            let mut texts = vec![fingerprint.text()];
            for value in [1, 2] {
                fingerprint.apply(key, Some(&Raw::of(&json!({"new_field": value}))));
                assert!(!texts.contains(&fingerprint.text()), "{key}");
                texts.push(fingerprint.text());
            }

            fingerprint.apply(key, None);
            assert_eq!(fingerprint.text(), texts[0], "{key}");
        }
    }

    #[test]
    fn reports_and_plans_cause_no_backup() {
        for key in [
            "sched/status/h1/shop",
            "sched/assign/h1/shop",
            "sched/progress/shop",
            "sched/incident/shop",
            "sched/round",
            "sched/backup/job/cluster",
            "sched/alert/ledger",
            "store/shop/key/leader",
            "block/1/10.0.0.0",
            "traffic/report/h1",
        ] {
            assert_eq!(text_of(key, &Raw::of(&1)), Fingerprint::default().text(), "{key}");
        }
    }

    #[test]
    fn a_login_causes_no_backup() {
        for key in ["acl/token/1", "acl/epoch", "acl/version"] {
            assert_eq!(
                text_of(key, &Raw::of(&json!({"auth_method": "github"}))),
                Fingerprint::default().text(),
                "{key}"
            );
        }
    }

    #[test]
    fn only_the_lasting_fields_of_a_mixed_record_count() {
        assert!(counts("host/h1", |host: &mut Host| host.id = "other".into()));
        assert!(!counts("host/h1", |host: &mut Host| host.used.memory = 1));

        let key = "ingress/name/a.test";
        assert!(counts(key, |name: &mut Name| name.certificate = Some(Issued::default())));
        assert!(!counts(key, |name: &mut Name| name.failures = 1));
        assert!(!counts("ingress/entrance/a.test", |entrance: &mut Entrance| entrance.ttl = 5));

        assert!(counts("volume/data", |volume: &mut VolumeHost| volume.id = "other".into()));
        assert!(!counts("volume/data", |volume: &mut VolumeHost| volume.data.is_behind = true));

        assert!(counts("standby/shop", |standby: &mut Standby| standby.epoch += 1));
        assert!(!counts("standby/shop", |standby: &mut Standby| {
            standby.revision += 1;
            standby.misfit = Some("it is full".into());
        }));
    }

    #[test]
    fn a_backup_causes_no_other() {
        assert!(counts(SETTINGS, |settings: &mut Settings| {
            settings.target = Some(Target::default());
        }));
        assert!(!counts(SETTINGS, |settings: &mut Settings| {
            settings.histories.insert(String::new(), History { last: 2, ..History::default() });
        }));

        let key = "backup/service/shop/db";
        assert!(counts(key, |service: &mut ServiceRecord| {
            service.places.insert(service.last.place.clone());
        }));
        assert!(!counts(key, |service: &mut ServiceRecord| {
            service.last.time = 1;
            service.tested = Some(1);
        }));
        assert!(!counts("backup/repository/1/target", |repository: &mut RepositoryRecord| {
            repository.known.insert("3f2a9c1e".into());
        }));
    }
}
