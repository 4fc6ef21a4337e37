//! Reads what a zone has for a name, and which wildcard would answer in its place.

use fleet_types::ingress::is_in_zone;

use super::mark::Mark;
use super::plan::{Found, Wildcard, Wish};
use crate::zones::{Editor, Record, ZoneError};

/// Maximum number of CNAMEs that are followed from a wildcard.
const ALIASES_MAX: usize = 3;

pub(super) async fn survey(
    editor: &Editor<'_>,
    zone: &str,
    wish: &Wish,
) -> Result<Found, ZoneError> {
    let records = editor.list(&wish.name).await?;

    // Any other record keeps a wildcard from answering, whatever happens to the addresses.
    let may_become_empty = !wish.has_route
        && records.iter().all(|record| record.address().is_some() || Mark::read(record).is_some());
    let wildcard =
        if records.is_empty() && wish.has_route || !records.is_empty() && may_become_empty {
            find_wildcard(editor, zone, &wish.name).await?
        } else {
            None
        };
    Ok(Found { records, wildcard })
}

/// A wildcard answers only below the closest parent that exists. Source: RFC 4592, section 3.3.1.
async fn find_wildcard(
    editor: &Editor<'_>,
    zone: &str,
    name: &str,
) -> Result<Option<Wildcard>, ZoneError> {
    let mut parent = name;
    while parent != zone
        && let Some((_, next)) = parent.split_once('.')
    {
        parent = next;
        let wildcard = format!("*.{parent}");
        if wildcard != name {
            let records = editor.list(&wildcard).await?;
            if records.iter().any(|record| record.address().is_some() || record.alias().is_some()) {
                return follow(editor, zone, wildcard, records).await.map(Some);
            } else if !records.is_empty() {
                break;
            }
        }
        if parent != zone && !editor.list(parent).await?.is_empty() {
            break;
        }
    }
    Ok(None)
}

async fn follow(
    editor: &Editor<'_>,
    zone: &str,
    name: String,
    mut records: Vec<Record>,
) -> Result<Wildcard, ZoneError> {
    let mut target = name.clone();
    for _ in 0..ALIASES_MAX {
        let Some(next) = records.iter().find_map(Record::alias) else { break };
        target = next.to_owned();
        records = if is_in_zone(&target, zone) { editor.list(&target).await? } else { Vec::new() };
    }
    Ok(Wildcard { name, target, records })
}
