//! Chooses the backups from which a service gets its data (pure).
//!
//! Data is found by the name of its volume or path. So the backup may be of another service, or of an earlier name of this one.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use fleet_types::backups::{Choice, Machine, Part, Saved};

/// Why a restore can't be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum NoRestore {
    #[error("{0} has no such backup; \"portolan backup ls {0}\" lists them")]
    Unknown(String),
    #[error("several backups have an id that begins like this")]
    Ambiguous,
    #[error(
        "the last backup is empty or much smaller than earlier ones. \"portolan backup restore {service} {earlier}\" takes the last full one, and the id {last} takes this one"
    )]
    Thin { service: String, last: String, earlier: String },
    #[error("{0} mounts nothing that this backup has; --to writes it to a folder")]
    NotMounted(String),
    #[error(
        "{0} is not deployed; run \"compose create\" first, or write the backup to a folder with --to"
    )]
    NotDeployed(String),
    #[error("{0} has no container, or several with data of their own")]
    NoHost(String),
    #[error(
        "{0} is in no volume or path of the backup; --path takes an absolute path in the container, without \"..\""
    )]
    NoPath(String),
    #[error("--path and --to need the name of one service")]
    NeedsService,
    #[error("the host of {0} is gone, so --path needs --to")]
    PathOfLost(String),
    #[error("the replicas of {0} would differ afterwards, so --path needs --to")]
    PathOfCopy(String),
    #[error(
        "{0} has no x-primary, so its other replicas may not fill from a restored one; --to writes the backup to a folder"
    )]
    MayBeShards(String),
    #[error(
        "other services have x-store too, so the x-backup of {0} needs \"keys\" with the prefix of its own keys"
    )]
    SharedKeys(String),
    #[error("{0} has not yet renamed its old {1}")]
    Leftover(String, String),
}

/// The backup whose id begins like this. A copy of a repository has the same ids.
///
/// # Errors
///
/// If there is none for the service with this name, or several.
pub fn by_id<'a>(all: &'a [Saved], id: &str, name: &str) -> Result<&'a Saved, NoRestore> {
    let mut found = all.iter().filter(|saved| saved.id.starts_with(id));
    let first = found.next().ok_or_else(|| NoRestore::Unknown(name.to_owned()))?;
    if found.all(|other| other.id == first.id) { Ok(first) } else { Err(NoRestore::Ambiguous) }
}

/// The backups for a service with the `mounted` parts on `host`, each with only what is taken from it. There may be none.
///
/// # Errors
///
/// If an id fits no backup of that data, or if the user has to choose.
pub fn select(
    all: &[Saved],
    service: &str,
    host: &Machine,
    mounted: &BTreeSet<Part>,
    choice: &Choice,
) -> Result<Vec<Saved>, NoRestore> {
    let narrowed = |saved: &Saved, is_own: bool| {
        let mut saved = saved.clone();
        // On another host, another service has other data at the same path.
        let has_same_paths = is_own || saved.place.owner == *host;
        saved.parts.retain(|(part, _)| match part {
            Part::Volume(_) => mounted.contains(part),
            Part::Path(_) => has_same_paths && mounted.contains(part),
            Part::Anonymous(_) | Part::Output => is_own,
        });
        Some(saved).filter(|saved| !saved.parts.is_empty())
    };
    let until = match choice {
        Choice::Id(id) => {
            let found = narrowed(by_id(all, id, service)?, true);
            return Ok(vec![found.ok_or_else(|| NoRestore::NotMounted(service.to_owned()))?]);
        }
        Choice::At(time) => *time,
        Choice::Last => u64::MAX,
    };
    let early_enough = all.iter().filter(|saved| saved.time <= until);
    let mut newest_first: Vec<_> =
        early_enough.filter_map(|saved| narrowed(saved, saved.service == service)).collect();
    newest_first
        .sort_by_key(|saved| Reverse((saved.rank(), saved.service == service, saved.parts.len())));
    let chosen = last_of_each_part(&newest_first, service, mounted);
    for last in chosen.iter().filter(|saved| saved.is_thin() && *choice == Choice::Last) {
        let is_better =
            |other: &&Saved| !other.is_thin() && last.parts.iter().any(|(part, _)| other.has(part));
        if let Some(earlier) = newest_first.iter().find(is_better) {
            return Err(NoRestore::Thin {
                service: service.to_owned(),
                last: last.short_id().to_owned(),
                earlier: earlier.short_id().to_owned(),
            });
        }
    }
    Ok(chosen)
}

fn last_of_each_part(
    newest_first: &[Saved],
    service: &str,
    mounted: &BTreeSet<Part>,
) -> Vec<Saved> {
    let own = newest_first.iter().find(|saved| saved.service == service);
    // A later backup of another service must not replace only some of the paths that this one has of one moment.
    let is_whole =
        |saved: &&Saved| own.is_none_or(|own| own.parts.iter().all(|(part, _)| saved.has(part)));
    let mut chosen = Vec::from_iter(newest_first.iter().find(is_whole).cloned());
    // Files from before the service had a command are outdated.
    if chosen.iter().any(|saved| saved.has(&Part::Output)) {
        return chosen;
    }

    // Each volume comes from its own last backup, whichever service has made that.
    for saved in &mut chosen {
        let rank = saved.rank();
        saved.parts.retain(|(part, _)| {
            let has_newer = newest_first.iter().any(|other| other.has(part) && other.rank() > rank);
            !(matches!(part, Part::Volume(_)) && has_newer)
        });
    }
    chosen.retain(|saved| !saved.parts.is_empty());

    for saved in newest_first {
        let mut rest = saved.clone();
        rest.parts.retain(|(part, _)| {
            mounted.contains(part) && !chosen.iter().any(|taken| taken.has(part))
        });
        if !rest.parts.is_empty() {
            chosen.push(rest);
        }
    }
    chosen
}
