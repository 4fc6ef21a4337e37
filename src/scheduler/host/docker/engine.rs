//! A connection to the Engine, and its errors.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

use base::docker_engine;
use bollard::errors::Error;
use bollard::models::{ContainerInspectResponse, ContainerSummary, SystemInfo};
use bollard::query_parameters::ListContainersOptions;
use engines::found;
use fleet_types::{Platform, Resources};
use host_data::volumes::{remapped_root, remaps_users};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use crate::runtime::RuntimeError;

pub(super) type Result<T = ()> = std::result::Result<T, RuntimeError>;

/// How long the Engine may take for a change, in seconds. Filling a new volume can take minutes.
const CHANGE_SECONDS_MAX: u64 = 600;
/// How long it may take for a question.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// How long it may take to describe one container, until that one counts as unknown.
const INSPECTION_MAX: Duration = Duration::from_secs(10);

/// What the Engine has said of one container.
pub(super) enum Inspection {
    /// `None` if there is no such container.
    Answered(Option<Box<ContainerInspectResponse>>),
    /// Something holds the lock of this container, such as a call to a frozen shim.
    Hangs,
}

/// For each container whose inspection hangs, one request that waits for the end of that.
#[derive(Default)]
struct Hanging {
    by_id: HashMap<String, AbortHandle>,
    requests: JoinSet<()>,
}

/// An Engine that has answered, with what stays the same until it restarts.
pub(super) struct Engine {
    pub(super) client: bollard::Docker,
    /// The second number of its API's version: 41 for Engine 20.10.
    pub(super) api: u32,
    pub(super) platform: Platform,
    pub(super) capacity: Resources,
    /// Whether it runs on the agent's machine.
    pub(super) is_local: bool,
    /// The folders with its data.
    pub(super) folders: Vec<PathBuf>,
    /// With `userns-remap`, the user and the group that root in a container is on the host.
    pub(super) remapped_root: Option<(u32, u32)>,
    /// Whether SELinux confines its containers.
    pub(super) has_selinux: bool,
    /// Its default driver for logs, and that one's options once they are known.
    pub(super) log_driver: String,
    pub(super) log_options: OnceCell<HashMap<String, String>>,
    hanging: Mutex<Hanging>,
}

impl Engine {
    pub(super) async fn connect() -> Result<Self> {
        let client = docker_engine::connect().await;
        let client = client.map_err(|error| RuntimeError::Unreachable(error.to_string()))?;
        let client = client.with_timeout(Duration::from_secs(CHANGE_SECONDS_MAX));
        let (version, info) = (ask(client.version()).await?, ask(client.info()).await?);
        let api = version.api_version.unwrap_or_default();
        let count = |number: Option<i64>| number.unwrap_or(0).unsigned_abs();
        let (is_local, folders) = (is_local(&info), folders(&info));
        Ok(Self {
            client,
            is_local,
            folders,
            remapped_root: remapped_root(&info).filter(|_| remaps_users(&info)),
            has_selinux: info.security_options.iter().flatten().any(|set| set == "name=selinux"),
            log_driver: info.logging_driver.unwrap_or_default(),
            log_options: OnceCell::new(),
            hanging: Mutex::default(),
            api: api.strip_prefix("1.").and_then(|minor| minor.parse().ok()).unwrap_or(u32::MAX),
            platform: Platform {
                os: version.os.unwrap_or_default(),
                architecture: version.arch.unwrap_or_default(),
            },
            capacity: Resources {
                millicpus: count(info.ncpu) * 1000,
                memory: count(info.mem_total),
            },
        })
    }

    /// Returns `None` if there is no such container.
    pub(super) async fn inspect(&self, id: &str) -> Result<Option<ContainerInspectResponse>> {
        ask(async { found(self.client.inspect_container(id, None).await) }).await
    }

    /// The same for a caller that looks at all containers, so that one which hangs must not hold it up. It waits for each
    /// only once.
    pub(super) async fn inspect_unless_it_hangs(&self, id: &str) -> Result<Inspection> {
        {
            let hanging = &mut *self.hanging.lock();
            while hanging.requests.try_join_next().is_some() {}
            hanging.by_id.retain(|_, request| !request.is_finished());
            if hanging.by_id.contains_key(id) {
                return Ok(Inspection::Hangs);
            }
        }
        if let Ok(answer) = timeout(INSPECTION_MAX, self.inspect(id)).await {
            return Ok(Inspection::Answered(answer?.map(Box::new)));
        }

        // This fails if the whole Engine hangs.
        self.list(Some(fleet_types::labels::INSTANCE)).await?;
        tracing::warn!(container = id, "the Docker Engine doesn't answer for one container");
        let (client, own_id) = (self.client.clone(), id.to_owned());
        let hanging = &mut *self.hanging.lock();
        let request = hanging.requests.spawn(async move {
            while let Err(Error::RequestTimeoutError) =
                client.inspect_container(&own_id, None).await
            {}
        });
        hanging.by_id.insert(id.to_owned(), request);
        Ok(Inspection::Hangs)
    }

    /// Lists the containers in any state, or only those with a label, given as `NAME` or `NAME=VALUE`.
    pub(super) async fn list(&self, label: Option<&str>) -> Result<Vec<ContainerSummary>> {
        let filters = label.map(|label| [("label".to_owned(), vec![label.to_owned()])].into());
        let options = ListContainersOptions { all: true, filters, ..Default::default() };
        ask(self.client.list_containers(Some(options))).await
    }
}

/// A socket may lead into a virtual machine, which has another kernel. An address may be this machine's.
fn is_local(info: &SystemInfo) -> bool {
    let is_own = |file: &str, value: &Option<String>| {
        let own = std::fs::read_to_string(format!("/proc/sys/kernel/{file}")).ok();
        own.zip(value.as_deref()).is_none_or(|(own, value)| own.trim() == value)
    };
    let address = std::env::var_os("DOCKER_HOST").unwrap_or_default();
    let is_socket = address.is_empty() || address.as_encoded_bytes().starts_with(b"unix:");
    is_own("osrelease", &info.kernel_version) && (is_socket || is_own("hostname", &info.name))
}

/// With containerd's image store, the images are not in the Engine's own folder.
fn folders(info: &SystemInfo) -> Vec<PathBuf> {
    let mut status = info.driver_status.iter().flatten().flatten();
    let has_store = status.any(|text| text.starts_with("io.containerd.snapshotter"));
    let store =
        Some(PathBuf::from("/var/lib/containerd")).filter(|folder| has_store && folder.exists());
    info.docker_root_dir.iter().map(PathBuf::from).chain(store).collect()
}

/// Waits for the answer to a question that changes nothing.
pub(super) async fn ask<T>(
    question: impl Future<Output = std::result::Result<T, Error>>,
) -> Result<T> {
    timeout(ANSWER_MAX, question).await.unwrap_or(Err(Error::RequestTimeoutError)).map_err(failure)
}

pub(super) fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::DockerResponseServerError { status_code: 409, .. })
}

pub(super) fn failure(error: Error) -> RuntimeError {
    match error {
        Error::DockerResponseServerError { message, .. } => RuntimeError::Failed(message),
        // Their texts quote the answer, which may have a container's variables.
        Error::JsonDataError { .. } | Error::JsonSerdeError { .. } => {
            RuntimeError::Failed("the Docker Engine's answer can't be read".to_owned())
        }
        other => RuntimeError::Unreachable(other.to_string()),
    }
}
