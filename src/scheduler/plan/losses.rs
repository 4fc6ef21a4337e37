//! Decides when a host counts as gone.
//!
//! If many hosts vanish together, the cause is more likely the network or the servers than the hosts. To
//! move their containers would overload the others, so nothing moves until they are back or an
//! administrator drains them.

use std::collections::BTreeMap;

use crate::limits::{ABSENCE_DELAY, LOSS_DELAY};
use crate::records::Loss;
use crate::state::{Standing, State};

/// The hosts whose containers are left alone because too many have vanished; empty if there are few.
pub(crate) fn vanished_together(state: &State) -> Vec<&str> {
    let counts = |host: &&String| !state.is_drained(host) && state.standing(host) != Standing::Lost;
    let all: Vec<_> = state.hosts.keys().filter(counts).collect();
    let is_silent =
        |host: &&&String| state.standing(host) == Standing::Down && !state.is_unattended(host);
    let silent: Vec<_> = all.iter().filter(is_silent).map(|host| host.as_str()).collect();
    let (count, all) = (silent.len(), all.len());
    let are_many = count >= 3 && count * 10 > all * 3 || count >= 2 && count * 2 > all;
    if are_many { silent } else { Vec::new() }
}

/// The hosts that are lost now, and with `None` those that no longer are.
pub(crate) fn judge_hosts(state: &State) -> BTreeMap<String, Option<Loss>> {
    let is_back = |host: &&String| state.standing(host) != Standing::Lost;
    let mut changes: BTreeMap<_, _> =
        state.losses.keys().filter(is_back).map(|host| (host.clone(), None)).collect();
    let is_paused = !state.down_for.is_empty() && !vanished_together(state).is_empty();
    for (host, down_for) in &state.down_for {
        let is_drained = state.is_drained(host);
        let delay =
            if state.is_unattended(host) && !is_drained { ABSENCE_DELAY } else { LOSS_DELAY };
        if state.standing(host) == Standing::Down
            && *down_for >= delay
            && (is_drained || !is_paused)
        {
            let version = state.host_versions.get(host).copied().unwrap_or_default();
            changes.insert(host.clone(), Some(Loss { version }));
        }
    }
    changes
}
