//! `x-backup`. It is not in the template, so a change replaces no container.

use std::collections::BTreeMap;

use base::go_format::{millis, parse_bool, parse_duration_nanos};
use fleet_types::OwnData;
use fleet_types::backups::{Keep, Method, Rule, Test};
use serde::Deserialize;
use serde_json::{Value, json};

use super::deploy::{find_extension, text};
use super::draft::{Draft, Result};

const PERIODS: [&str; 6] = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];
const USUAL_KEEP: [(&str, u32); 3] = [("hourly", 24), ("daily", 14), ("last", 10)];
/// These times are in milliseconds.
const DAY: u64 = 24 * 3_600_000;
const EVERY_MIN: u64 = 10_000;
const USUAL_PAUSE: u64 = 30_000;
const PAUSE_MAX: u64 = 3_600_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    every: Option<Value>,
    keep: Option<BTreeMap<String, Value>>,
    stop: Option<Value>,
    command: Option<Value>,
    max_pause: Option<Value>,
    test: Option<Value>,
    keys: Option<String>,
}

impl Draft<'_> {
    /// This needs the mounts and the number of copies.
    pub(super) fn add_backup(&mut self) -> Result {
        let Some((key, value)) = self.extension("x-backup") else { return Ok(()) };
        let refuse = |why: &str| self.refuse(&key, &format!("x-backup: {why}"));
        let rule = match parse_bool(&text(value)) {
            Some(false) => return Ok(()),
            Some(true) => read(&json!({})),
            None => read(value),
        };
        let rule = rule.map_err(|why| refuse(&why))?;
        if let Some(why) =
            self.why_no_backup(&rule).or_else(|| self.why_not_of_one_copy(&rule).map(str::to_owned))
        {
            return Err(refuse(&why));
        }
        // Data that is worth a backup is no cache, so its service waits for it.
        let placement = &mut self.record.placement;
        placement.backs_up_anonymous = placement.stays_for == Some(OwnData::Anonymous);
        placement.stays_for = placement.stays.as_ref().map(|_| OwnData::Named);
        self.record.upkeep.backup = Some(rule);
        Ok(())
    }

    fn why_not_of_one_copy(&self, rule: &Rule) -> Option<&'static str> {
        let placement = &self.record.placement;
        let saves_files =
            self.record.has_copy_volumes() && !matches!(rule.method, Method::Command(_));
        let has_keys = saves_files && is_on(self.service, "x-store");
        let shares_store = self.others().iter().any(|(_, other)| is_on(other, "x-store"));
        if saves_files && !is_on(self.service, "x-primary") {
            Some("without x-primary, each replica may have only a part of the data; use command")
        } else if saves_files && (!placement.volumes.is_empty() || placement.home.is_some()) {
            Some(
                "the replicas also share a volume or a path, so the primary would be paused too; use command",
            )
        } else if has_keys && shares_store && rule.keys.is_none() {
            Some(
                "a restore sets the service's keys aside, and other services have x-store too; name its own, as in keys: service/db/",
            )
        } else if !has_keys && rule.keys.is_some() {
            Some("keys needs x-store and a volume with x-per-replica, and excludes command")
        } else {
            None
        }
    }

    fn why_no_backup(&self, rule: &Rule) -> Option<String> {
        let (record, placement) = (&self.record, &self.record.placement);
        if record.is_global || placement.stays.is_some() && record.replicas > 1 {
            return Some(
                "each replica has its own data, and a backup is of one; give each its own service"
                    .to_owned(),
            );
        } else if matches!(rule.method, Method::Command(_)) {
            return record.cron.as_ref().map(|_| {
                "command needs a running container, which x-cron doesn't keep".to_owned()
            });
        }
        if let Some(name) = self.template.volume_without_folder() {
            return Some(format!("the volume {name} is no plain folder of one host; use command"));
        }
        let is_empty =
            !record.has_volumes() && placement.stays.is_none() && placement.home.is_none();
        is_empty.then(|| "the service has no volume and no writable bind mount".to_owned())
    }
}

fn is_on(service: &compose::Service, extension: &str) -> bool {
    find_extension(service, extension)
        .is_some_and(|(_, value)| parse_bool(&text(value)) != Some(false))
}

fn read(value: &Value) -> std::result::Result<Rule, String> {
    let Written { every, keep, stop, command, max_pause, test, keys } = Written::deserialize(value)
        .map_err(|why| format!("write {{ every: 1h, keep: {{ daily: 14 }} }}; {why}"))?;
    let every = every.map_or(Some(DAY), |value| duration(&value).filter(|time| *time >= EVERY_MIN));
    let every = every.ok_or("every must be a time of at least 10s, such as 1h or 2d")? / 1000;
    let stops = stop
        .map_or(Some(false), |value| parse_bool(&text(&value)))
        .ok_or("stop must be true or false")?;
    let method = match command {
        Some(_) if stops || max_pause.is_some() => {
            return Err("command excludes stop and max_pause".to_owned());
        }
        Some(command) => Method::Command(read_command("command", command)?),
        None if stops => Method::Stop,
        None => Method::Pause,
    };
    let pause = max_pause.map_or(Some(USUAL_PAUSE), |value| {
        duration(&value).filter(|time| (1..=PAUSE_MAX).contains(time))
    });
    let pause_millis = pause.ok_or("max_pause must be a time of at most 1h, such as 10s")?;
    let usual = || Ok(USUAL_KEEP.map(|(period, count)| (period.to_owned(), count)).into());
    let test = match test.map(|value| (parse_bool(&text(&value)), value)) {
        None | Some((Some(true), _)) => None,
        Some((Some(false), _)) => Some(Test::Off),
        Some((None, command)) => Some(Test::Command(read_command("test", command)?)),
    };
    if keys.as_ref().is_some_and(|prefix| prefix.starts_with('/') || !prefix.ends_with('/')) {
        return Err("keys must be a prefix such as service/db/".to_owned());
    }
    Ok(Rule { every, keep: keep.map_or_else(usual, read_keep)?, method, pause_millis, test, keys })
}

fn read_command(key: &str, command: Value) -> std::result::Result<Vec<String>, String> {
    match command {
        Value::String(line) if !line.trim().is_empty() => Ok(vec!["sh".into(), "-c".into(), line]),
        Value::Array(words) if !words.is_empty() => Ok(words.iter().map(text).collect()),
        _ => Err(format!("{key} must be a line for the shell, or a list of words")),
    }
}

fn read_keep(written: BTreeMap<String, Value>) -> std::result::Result<Keep, String> {
    let all = written.into_iter().map(|(period, count)| match text(&count).trim().parse::<u16>() {
        _ if !PERIODS.contains(&period.as_str()) => {
            Err(format!("keep takes {}, and not {period}", PERIODS.join(", ")))
        }
        Ok(count) => Ok((period, count.into())),
        Err(_) => Err(format!("{period} must be a number of backups, not {count}")),
    });
    all.collect()
}

/// Milliseconds of a time as Compose writes it, or of whole days.
fn duration(value: &Value) -> Option<u64> {
    match text(value).trim() {
        days if days.ends_with('d') => {
            Some(u64::from(days.strip_suffix('d')?.parse::<u16>().ok()?) * DAY)
        }
        other => parse_duration_nanos(other).ok().filter(|nanos| *nanos > 0).map(millis),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_honoured_or_refused() {
        let rule = read(
            &json!({"every": "2d", "keep": {"daily": "3"}, "stop": "true", "max_pause": "1m30s", "test": false}),
        );
        let keep = [("daily".to_owned(), 3)].into();
        assert_eq!(
            rule,
            Ok(Rule {
                every: 172_800,
                keep,
                method: Method::Stop,
                pause_millis: 90_000,
                test: Some(Test::Off),
                keys: None
            })
        );
        for (written, expected) in [
            (json!({"evry": "1h"}), "unknown field"),
            (json!({"every": 60}), "at least 10s"),
            (json!({"every": "-1h"}), "at least 10s"),
            (json!({"keep": {"days": 3}}), "not days"),
            (json!({"keep": {"daily": -1}}), "number of backups"),
            (json!({"command": "dump", "stop": true}), "excludes"),
            (json!({"keys": "service/db"}), "keys must be"),
            (json!({"test": {}}), "test must be"),
            (json!({"command": []}), "list of words"),
        ] {
            assert!(read(&written).unwrap_err().contains(expected), "{written}");
        }
    }
}
