//! Answers the questions of containers for each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::check::TEST_NAME;
use super::host::Overlay;

/// How long the store may take to answer a question for a name. The last known answer then reaches the
/// client before it asks again.
const ANSWER_MAX: Duration = Duration::from_millis(800);
/// Maximum number of names whose last addresses are kept.
const ANSWERS_MAX: usize = 10_000;

/// What this host keeps in memory about names.
#[derive(Default)]
pub(super) struct Names {
    /// The last answers to questions for names, for the time when the store can't be reached.
    answers: Mutex<BTreeMap<(u32, String), Vec<IpAddr>>>,
}

impl Overlay {
    /// Sets the names under which other containers find a container.
    pub fn describe(&self, endpoint: &str, names: &BTreeSet<String>) {
        let changed = self.change(|state| {
            if let Some(found) = state.endpoints.get_mut(endpoint) {
                found.names.clone_from(names);
            }
        });
        if let Err(why) = changed {
            tracing::warn!(endpoint, why, "the names of a container are lost after a restart");
        }
    }

    /// The addresses of a name that a container asks for: `db`, or `db.shop` in the network `shop`.
    /// Only the networks count that the container is connected to. `None` if there is no such name.
    pub async fn addresses(&self, sandbox: &Path, name: &str) -> Option<Vec<IpAddr>> {
        if name == TEST_NAME {
            return Some(vec![self.inner.options.address.into()]);
        }
        let until = Instant::now() + ANSWER_MAX;
        for key in self.meanings(sandbox, &name.to_ascii_lowercase()) {
            let found = timeout_at(until, self.inner.directory.addresses(key.0, &key.1)).await;
            let found = if let Ok(Ok(found)) = found {
                self.remember(key, &found);
                found
            } else {
                // The store can't be reached, so the last known answer has to do.
                self.inner.names.answers.lock().get(&key).cloned().unwrap_or_default()
            };
            if !found.is_empty() {
                return Some(found);
            }
        }
        None
    }

    fn remember(&self, key: (u32, String), addresses: &[IpAddr]) {
        let mut answers = self.inner.names.answers.lock();
        if addresses.is_empty() {
            answers.remove(&key);
        } else if answers.len() < ANSWERS_MAX || answers.contains_key(&key) {
            answers.insert(key, addresses.to_vec());
        }
    }

    /// What a name can mean for a container: networks, each with the name of a container there.
    fn meanings(&self, sandbox: &Path, name: &str) -> Vec<(u32, String)> {
        let state = self.inner.state.lock();
        let own = state.endpoints.values().filter(|it| it.sandbox.as_deref() == Some(sandbox));
        let own: Vec<_> = own.filter_map(|endpoint| state.network(endpoint.network)).collect();
        let (container, network) = name.rsplit_once('.').unwrap_or((name, ""));
        let hosts = self.inner.hosts.borrow();
        let is_dotted_name =
            || hosts.iter().flatten().any(|(_, host)| host.dotted_names.contains(name));
        let mut meanings = Vec::new();
        if network.is_empty() || is_dotted_name() {
            meanings.extend(own.iter().map(|it| (it.number, name.to_owned())));
        }
        let named = own.iter().filter(|it| it.name.eq_ignore_ascii_case(network));
        meanings.extend(named.map(|it| (it.number, container.to_owned())));
        meanings
    }
}
