//! Decides which backups of a service are deleted (pure).
//!
//! The periods of `keep` are those of `restic forget`, in UTC. But restic orders backups by their times, and knows no doubts.
//!
//! `keep` applies to all backups of a service, including those from its former hosts. These backups always stay:
//!
//! - The newest one.
//! - The last one of each volume and path, even if the service no longer mounts it.
//! - For 30 days, the last one from before a volume or directory was created anew.
//! - The one from the same moment as the last backup of another service of the project that has a longer `every`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use fleet_types::backups::{Keep, Saved, deployed};
use fleet_types::{State, date};

const DAY: u64 = 24 * 3600;
/// For how long the last backup of folders that were replaced stays, in seconds.
const REPLACED_SECONDS: u64 = 30 * DAY;

/// The backups to delete among all of one service.
pub fn expired<'a>(all: &'a [Saved], keep: &Keep, now: u64) -> Vec<&'a Saved> {
    let mut newest_first: Vec<_> = all.iter().collect();
    newest_first.sort_by_key(|saved| Reverse(saved.rank()));
    let mut kept = BTreeSet::new();
    // A backup pushes out only those that have all its doubts too.
    for doubts in all.iter().map(|saved| &saved.doubts).collect::<BTreeSet<_>>() {
        let rivals = newest_first.iter().copied().filter(|saved| saved.doubts.is_subset(doubts));
        let winners = winners(&rivals.collect::<Vec<_>>(), keep, now).into_iter();
        kept.extend(winners.filter(|saved| saved.doubts == *doubts).map(|saved| &saved.id));
    }
    newest_first.retain(|saved| !kept.contains(&saved.id));
    newest_first
}

/// Whether a service of the same project that is saved less often has its last backup of this moment. A restore of the
/// project needs both.
pub fn is_of_last_moment(state: &State, saved: &Saved) -> bool {
    let every = |name: &str| Some(deployed(state, name)?.upkeep.backup.as_ref()?.every);
    state.backups.services.iter().any(|(other, record)| {
        record.last.rank() == saved.rank()
            && other.split('/').next() == saved.service.split('/').next()
            && every(other) > every(&saved.service)
    })
}

fn winners<'a>(newest_first: &[&'a Saved], keep: &Keep, now: u64) -> Vec<&'a Saved> {
    let mut winners = Vec::from_iter(newest_first.first().copied());
    for (period, count) in keep {
        let mut seen = BTreeSet::new();
        let last_of_each =
            newest_first.iter().filter(|saved| seen.insert(period_of(saved, period)));
        winners.extend(last_of_each.take(*count as usize));
    }
    let mut parts = BTreeSet::new();
    let mut origins = BTreeSet::new();
    for saved in newest_first {
        let known = parts.len();
        parts.extend(saved.parts.iter().map(|(part, _)| part));
        let is_last_of_a_part = parts.len() > known;
        // After `down -v` and `up`, the backups of a new database must not push out the last one of the old.
        let is_last_of_origin = origins.insert(&saved.origin);
        if is_last_of_a_part
            || is_last_of_origin && saved.time.saturating_add(REPLACED_SECONDS) >= now
        {
            winners.push(saved);
        }
    }
    winners
}

/// A text that is the same for all backups of one hour, day and so on.
fn period_of(saved: &Saved, period: &str) -> String {
    match period {
        "hourly" => (saved.time / 3600).to_string(),
        "daily" => (saved.time / DAY).to_string(),
        // 1970 began on a Thursday.
        "weekly" => ((saved.time / DAY + 3) / 7).to_string(),
        "monthly" => format!("{:.7}", date(saved.time)),
        "yearly" => format!("{:.4}", date(saved.time)),
        _ => saved.id.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_day(day: u64, origin: &str) -> Saved {
        Saved { id: day.to_string(), time: day * DAY, origin: origin.into(), ..Saved::default() }
    }

    #[test]
    fn each_period_keeps_its_last_backup() {
        let all: Vec<_> = (0..400).map(|day| of_day(day, "")).collect();
        for (period, expected) in [
            ("last", "398"),
            ("daily", "398"),
            ("weekly", "395"),
            ("monthly", "395"),
            ("yearly", "364"),
        ] {
            let gone = expired(&all, &[(period.to_owned(), 2)].into(), 0);
            let kept = all.iter().filter(|saved| !gone.contains(saved)).map(|saved| &saved.id);
            assert_eq!(kept.collect::<Vec<_>>(), [expected, "399"], "{period}");
        }
    }

    #[test]
    fn the_last_backup_of_a_deleted_volume_stays_for_a_month() {
        let all = [of_day(1, "old"), of_day(2, "old"), of_day(3, "new"), of_day(4, "new")];
        assert_eq!(expired(&all, &Keep::new(), 32 * DAY), [&all[2], &all[0]]);
        assert_eq!(expired(&all, &Keep::new(), 33 * DAY).len(), 3);
    }
}
