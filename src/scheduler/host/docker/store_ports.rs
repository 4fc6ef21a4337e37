//! Opens the port of `x-store` inside each container that has it.
//!
//! The socket is on the container's loopback address, so no other container reaches it. The token is in the container's
//! environment and nowhere else. So it outlasts a restart of the agent, and ends with the container.
//!
//! The Engine describes a container's network only when its program runs already. But it connects the network before,
//! and [`StorePorts::prepare`] opens the port then. It recognizes the container by the control group of its first process.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use base::lifecycle::Tasks;
use base::netns::{Found, run_inside};
use bollard::models::{ContainerCreateBody, ContainerInspectResponse};
use fleet_types::labels;
use fleet_types::project_store::{ADDRESS, ADDRESS_VARIABLE, TOKEN_VARIABLES};
use futures::future::BoxFuture;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{sleep, timeout};

use super::engine::Result;
use super::observe::label;
use crate::runtime::RuntimeError;

/// How long an Engine before 28 may take to create the network namespace that it has named.
const NAMESPACE_WAIT_MAX: Duration = Duration::from_secs(10);
const NAMESPACE_PAUSE: Duration = Duration::from_millis(2);

/// A container with `x-store`.
#[derive(Clone)]
pub struct StoreUser {
    /// Its id.
    pub container: String,
    /// Its project.
    pub project: String,
    /// The secret that its requests must have.
    pub token: String,
}

type Serve = dyn Fn(TcpListener, StoreUser) -> BoxFuture<'static, ()> + Send + Sync;

/// The ports of this host's containers. Cheap to clone.
#[derive(Clone)]
pub struct StorePorts {
    /// The containers in any state, by id.
    known: Arc<Mutex<BTreeMap<String, Known>>>,
    serve: Arc<Serve>,
    tasks: Tasks,
}

struct Known {
    user: StoreUser,
    port: Option<Port>,
}

/// An open port. It closes when this value is dropped.
struct Port {
    /// The path and the number of its network namespace.
    sandbox: PathBuf,
    namespace: u64,
    _open: oneshot::Receiver<()>,
}

impl Port {
    fn has_ended(&self) -> bool {
        namespace_at(&self.sandbox) != Some(self.namespace)
    }
}

impl StorePorts {
    /// `serve` answers at a port. Its future is dropped when the container ends.
    pub fn new(
        serve: impl Fn(TcpListener, StoreUser) -> BoxFuture<'static, ()> + Send + Sync + 'static,
        tasks: &Tasks,
    ) -> Self {
        Self { known: Arc::default(), serve: Arc::new(serve), tasks: tasks.clone() }
    }

    /// Opens the port of a container that is about to start with the network namespace at `sandbox`, if it has one.
    pub async fn prepare(&self, sandbox: PathBuf) {
        if self.known.lock().await.is_empty() {
            return;
        }
        if namespace_at(&sandbox).is_some() {
            return self.open_for_owner(&sandbox).await;
        }
        // An Engine before 28 creates the namespace only after this call has returned.
        let ports = self.clone();
        let open = async move {
            while namespace_at(&sandbox).is_none() {
                sleep(NAMESPACE_PAUSE).await;
            }
            ports.open_for_owner(&sandbox).await;
        };
        self.tasks.spawn_until_shutdown(async {
            timeout(NAMESPACE_WAIT_MAX, open).await.unwrap_or_default();
        });
    }

    /// Takes the Engine's description of a container; `None` if it is gone.
    pub(super) async fn follow(&self, id: &str, found: Option<&ContainerInspectResponse>) {
        let mut all = self.known.lock().await;
        let Some(user) = found.and_then(user_of) else {
            all.remove(id);
            return;
        };
        let known = all.entry(id.to_owned()).or_insert(Known { user, port: None });
        // The description may be older than the port, so the namespace itself shows whether the container has ended.
        known.port.take_if(|port| port.has_ended());
        if let Some(sandbox) =
            found.and_then(|found| found.network_settings.as_ref()?.sandbox_key.as_ref())
        {
            self.open(known, Path::new(sandbox)).await;
        }
    }

    async fn open_for_owner(&self, sandbox: &Path) {
        let Some(namespace) = namespace_at(sandbox) else { return };
        let groups = tokio::task::spawn_blocking(move || control_groups_in(namespace));
        let groups = groups.await.unwrap_or_default();
        let mut all = self.known.lock().await;
        let mut waiting =
            all.values_mut().filter(|known| known.port.as_ref().is_none_or(Port::has_ended));
        if let Some(known) = waiting.find(|known| groups.contains(&known.user.container)) {
            self.open(known, sandbox).await;
        }
    }

    /// After a failure, the next description of the container leads to another attempt.
    async fn open(&self, known: &mut Known, sandbox: &Path) {
        let Some(namespace) = namespace_at(sandbox) else { return };
        if known.port.as_ref().is_some_and(|port| port.namespace == namespace) {
            return;
        }
        let serving = match listen(sandbox).await {
            Ok(listener) => (self.serve)(listener, known.user.clone()),
            Err(error) => {
                let StoreUser { container, project, .. } = &known.user;
                tracing::warn!(project, container, %error, "can't open the port of x-store");
                return;
            }
        };
        let (mut port, open) = oneshot::channel();
        known.port = Some(Port { sandbox: sandbox.to_owned(), namespace, _open: open });
        self.tasks.spawn(async move {
            tokio::select! {
                () = serving => {}
                () = port.closed() => {}
            }
        });
    }
}

async fn listen(sandbox: &Path) -> io::Result<TcpListener> {
    let listener =
        run_inside(sandbox.to_owned(), async { std::net::TcpListener::bind(ADDRESS) }).await??;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// The number of the network namespace at this path, if that is a container's.
fn namespace_at(sandbox: &Path) -> Option<u64> {
    Found::at(sandbox).ok().filter(|found| *found == Found::Container)?;
    Some(fs::metadata(sandbox).ok()?.ino())
}

/// The control groups of the processes in a network namespace. Their names have the id of their container.
fn control_groups_in(namespace: u64) -> String {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path());
    processes
        .filter(|process| {
            fs::metadata(process.join("ns/net")).is_ok_and(|file| file.ino() == namespace)
        })
        .filter_map(|process| fs::read_to_string(process.join("cgroup")).ok())
        .collect()
}

/// Gives a new container the address and a new token.
pub(super) fn grant(body: &mut ContainerCreateBody) -> Result {
    let mut random = [0; 16];
    let failed = |_unspecified| {
        RuntimeError::Failed("the host has no random numbers for a token".to_owned())
    };
    SystemRandom::new().fill(&mut random).map_err(failed)?;
    let token = u128::from_be_bytes(random);
    let variables = body.env.get_or_insert_default();
    variables.push(format!("{ADDRESS_VARIABLE}={ADDRESS}"));
    variables.extend(TOKEN_VARIABLES.map(|name| format!("{name}={token:032x}")));
    let all = body.labels.get_or_insert_default();
    all.insert(labels::STORE.to_owned(), all.get(labels::INCARNATION).cloned().unwrap_or_default());
    Ok(())
}

fn user_of(found: &ContainerInspectResponse) -> Option<StoreUser> {
    label(found, labels::STORE)
        .filter(|value| Some(*value) == label(found, labels::INCARNATION))?;
    let mut variables = found.config.as_ref()?.env.iter().flatten().rev();
    let token = variables
        .find_map(|variable| variable.strip_prefix(TOKEN_VARIABLES[0])?.strip_prefix('='))?;
    Some(StoreUser {
        container: found.id.clone()?,
        project: label(found, labels::PROJECT)?.to_owned(),
        token: token.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn each_container_has_its_own_token_and_an_image_passes_none_on() {
        let token = |incarnation: &str| {
            let own = json!({"Labels": {labels::PROJECT: "shop", labels::INCARNATION: "first"}});
            let mut body = from_value(own).unwrap();
            grant(&mut body).unwrap();
            let mut found = json!({"Id": "0123", "Config": body});
            found["Config"]["Labels"][labels::INCARNATION] = incarnation.into();
            user_of(&from_value(found).unwrap()).map(|user| user.token)
        };
        assert_ne!(token("first").unwrap(), token("first").unwrap());
        assert_eq!(token("made from a commit of the first"), None);
    }
}
