//! Decides when a host counts as gone.
//!
//! If many hosts vanish together, the cause is more likely the network or the servers than the hosts. To
//! move their containers would overload the others, so nothing moves until they are back or an
//! administrator drains them.

use std::collections::BTreeMap;

use fleet_types::limits::{ABSENCE_DELAY, LOSS_DELAY};
use fleet_types::{Loss, Standing, State};

/// The hosts that are lost now, and with `None` those that no longer are.
pub fn find_losses(state: &State) -> BTreeMap<String, Option<Loss>> {
    let is_back = |host: &&String| state.standing(host) != Standing::Lost;
    let mut changes: BTreeMap<_, _> =
        state.losses.keys().filter(is_back).map(|host| (host.clone(), None)).collect();
    let is_paused = !state.down_for.is_empty() && !state.vanished_together().is_empty();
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
