//! Builds an image on a host, from files on this machine.
//!
//! The `docker` client does the work: it reads `.dockerignore`, sends the context, and serves secrets
//! and credentials to BuildKit. It reaches the host's Engine through a socket in a private folder,
//! which exists as long as the build.

use std::collections::{BTreeMap, VecDeque};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use engines::images::{Arrival, ImageError, Purpose, inspect, mark_copy, printable};
use fleet_types::Image;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixListener;
use tokio::process::Command;

use super::build_command::{BuildCommand, Request};
use super::context::{Context, Worker};
use super::holds::keep_holding;
use super::job::Job;
use super::notice::{Milestone, Notice};
use super::options::BuildOptions;
use crate::proxies::proxy_arguments;

/// With an architecture after it, the label that has the id of the build for that one.
const BUILD_LABEL: &str = "build.portolan.";
/// A longer line of the output is split.
const LINE_BYTES_MAX: u64 = 4096;
/// How many of the last lines an error repeats.
const LINES_KEPT: usize = 12;
/// BuildKit needs a handful of connections.
const CONNECTIONS_MAX: usize = 64;
const PROBE_TIME_MAX: Duration = Duration::from_secs(20);
/// The oldest version of the API that every Docker client negotiates: Engine 25.
const NEGOTIATED_API_MIN: usize = 44;
/// The API of Engine 23, whose BuildKit is the first with the syntax 1.4 of Dockerfiles.
const MODERN_SYNTAX_API: usize = 42;
/// The variables that would lead the client to another Engine, builder or platform.
const REMOVED: [&str; 7] = [
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "DOCKER_TLS",
    "DOCKER_TLS_VERIFY",
    "DOCKER_CERT_PATH",
    "DOCKER_DEFAULT_PLATFORM",
    "BUILDX_BUILDER",
];

/// Builds a job's image on the worker, and on a host of each further platform. It gets the job's name there.
pub(super) async fn build(
    job: &Job<'_>,
    context: &Context<'_>,
    worker: &Worker<'_>,
    options: &BuildOptions,
) -> Result<(), ImageError> {
    let Some((service, build)) = job.builder() else { return Ok(()) };
    if context.fleet.is_confined {
        let why = "a token for one project may not build on a host; push the image to a registry, and name it in `image`";
        return Err(ImageError::refused("build", why));
    }
    if job.services.iter().any(|other| other.build.as_ref().is_some_and(|other| other != build)) {
        let (name, first) = (&job.name, &service.name);
        context
            .warn(&format!("several different builds are named {name}; that of {first} is used"));
    }
    for platform in job.host_platforms() {
        if context.hosts(&[platform.clone()].into()).is_empty() {
            context.warn(&format!("{} is not built for {platform}: no such host is up", job.name));
        }
    }

    let mut build = build.clone();
    for (name, value) in proxy_arguments(context.keychain).await {
        build.args.entry(name).or_default().get_or_insert(value);
    }
    let build = &build;
    if options.only_checks {
        return Box::pin(build_on(job, context, worker, options, build)).await.map(drop);
    }

    let further = parking_lot::Mutex::new(Vec::new());
    let builds = async {
        let mut main = build.clone();
        for host in context.further_builders(job, worker) {
            let builder = context.worker_on(host).await?;
            let id = Box::pin(build_on(job, context, &builder, options, build)).await?;
            // The id of the worker's build stands for all, so it has to change with each of them.
            let label = format!("{BUILD_LABEL}{}", context.platform(host).architecture);
            main.labels.insert(label, id.clone());
            let name = job.name.clone();
            further.lock().push(Image { name, id, source: host.to_owned(), ..Image::default() });
        }
        Box::pin(build_on(job, context, worker, options, &main)).await
    };
    let id = tokio::select! {
        id = Box::pin(builds) => id?,
        never = Box::pin(keep_holding(context, &further)) => match never {},
    };
    let image = Image { id, ..Image::default() };
    for built in further.into_inner() {
        let marked = async {
            mark_copy(&context.engines.connect(&built.source).await?, &built.id, &image).await
        };
        marked.await.map_err(|error| error.on(&built.source))?;
    }
    Ok(())
}

/// Builds for the platform of one host, and returns the image's id. After a mere check, that is empty.
async fn build_on(
    job: &Job<'_>,
    context: &Context<'_>,
    worker: &Worker<'_>,
    options: &BuildOptions,
    build: &compose::Build,
) -> Result<String, ImageError> {
    let (service, _) = job.builder().ok_or(ImageError::Absent)?;
    let host_platform = &context.platform(worker.host);
    let environment = context.keychain.environment();
    let has_buildkit = has_buildkit(environment).await?;
    let (project, platform) = (job.project, job.platform);
    let request =
        Request { project, service, build, options, platform, host_platform, has_buildkit };
    let plan = BuildCommand::new(&request)?;

    let folder = PrivateFolder::new().map_err(ImageError::Client)?;
    let socket = folder.0.join("engine.sock");
    let listener = UnixListener::bind(&socket).map_err(ImageError::Client)?;
    let mut command = client(environment);
    command.args(&plan.arguments).envs(&plan.variables);
    command.env("DOCKER_HOST", format!("unix://{}", socket.display()));
    command.env("DOCKER_BUILDKIT", if has_buildkit { "1" } else { "0" });
    // An attestation has a time in it, which would give an unchanged image a new id.
    command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
    // The clients 29.0 to 29.2 refuse to negotiate an older version, but work with it.
    let api = worker.docker.client_version();
    if api.minor_version < NEGOTIATED_API_MIN && !environment.contains_key("DOCKER_API_VERSION") {
        command.env("DOCKER_API_VERSION", api.to_string());
    }

    let arrival = Arrival::expect(&worker.docker).await.map_err(|error| error.on(worker.host))?;
    if options.only_checks {
        context.say(job, &format!("checking on {}", worker.host));
    } else {
        context.reach(job, Milestone::Building, &format!("building on {}", worker.host));
    }

    let last_lines = parking_lot::Mutex::new(VecDeque::new());
    let report = |line: String| {
        (context.progress)(Notice::Output { service: &service.name, line: &line });
        let mut lines = last_lines.lock();
        if lines.len() == LINES_KEPT {
            lines.pop_front();
        }
        lines.push_back(line);
    };
    let has_succeeded = tokio::select! {
        result = run(command, &plan.input, &report) => result.map_err(ImageError::Client)?,
        error = forward(&listener, context, worker.host) => return Err(error.on(worker.host)),
    };

    if !has_succeeded {
        let (name, last_lines) = (job.name.clone(), last_lines.into_inner().into());
        let mut old_engine = None;
        if api.minor_version < MODERN_SYNTAX_API {
            old_engine = worker.docker.version().await.ok().and_then(|engine| engine.version);
        }
        return Err(
            ImageError::Build { name, last_lines, has_buildkit, old_engine }.on(worker.host)
        );
    }
    if options.only_checks {
        return Ok(String::new());
    }

    arrival
        .mark(&job.name, &job.name, Purpose::Source)
        .await
        .map_err(|error| error.on(worker.host))?;
    context.reach(job, Milestone::Built, "built");
    let built = inspect(&worker.docker, &job.name).await.map_err(|error| error.on(worker.host))?;
    built.and_then(|image| image.id).ok_or_else(|| ImageError::Absent.on(worker.host))
}

fn client(environment: &BTreeMap<String, String>) -> Command {
    let mut command = Command::new("docker");
    command.env_clear().envs(environment).kill_on_drop(true);
    for name in REMOVED {
        command.env_remove(name);
    }
    // A build argument may be called HOME.
    let is_chosen = environment.get("DOCKER_CONFIG").is_some_and(|path| !path.is_empty());
    if let Some(home) = environment.get("HOME").filter(|_| !is_chosen) {
        command.env("DOCKER_CONFIG", Path::new(home).join(".docker"));
    }
    command
}

/// Whether the client has its plugin for BuildKit, and the user has not turned it off.
async fn has_buildkit(environment: &BTreeMap<String, String>) -> Result<bool, ImageError> {
    let mut command = client(environment);
    command.args(["buildx", "version"]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let status = tokio::time::timeout(PROBE_TIME_MAX, command.status()).await;
    let status = status.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| {
        let is_absent = error.kind() == std::io::ErrorKind::NotFound;
        if is_absent { ImageError::NoClient } else { ImageError::Client(error) }
    })?;
    let switch = environment.get("DOCKER_BUILDKIT").and_then(|v| base::go_format::parse_bool(v));
    Ok(status.success() && switch != Some(false))
}

/// Runs the client, reports its output, and returns whether it has succeeded.
async fn run(mut command: Command, input: &str, report: &impl Fn(String)) -> std::io::Result<bool> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let write = async {
        if let Some(mut stdin) = stdin {
            // A client that ends without reading says why in its output.
            drop(stdin.write_all(input.as_bytes()).await);
        }
    };
    tokio::join!(write, read_lines(stdout, report), read_lines(stderr, report));
    Ok(child.wait().await?.success())
}

async fn read_lines(output: Option<impl AsyncRead + Unpin>, report: &impl Fn(String)) {
    let Some(mut output) = output.map(BufReader::new) else { return };
    let mut line = Vec::new();
    while let Ok(1..) = (&mut output).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await {
        let text = printable(&String::from_utf8_lossy(&line));
        if !text.trim().is_empty() {
            report(text.trim_end().to_owned());
        }
        line.clear();
    }
}

/// Connects each client of the socket to the host's Engine. It returns only if that fails.
async fn forward(listener: &UnixListener, context: &Context<'_>, host: &str) -> ImageError {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((mut client, _)) => connections.push(async move {
                    let mut engine = context.engines.open_stream(host).await?;
                    // The client reports a connection that breaks too early.
                    drop(tokio::io::copy_bidirectional(&mut client, &mut engine).await);
                    Ok::<(), std::io::Error>(())
                }),
                Err(error) => return ImageError::Client(error),
            },
            Some(result) = connections.next() => if let Err(error) = result {
                return bollard::errors::Error::from(error).into();
            },
        }
    }
}

/// A new folder that only this user can enter. It is removed with the value.
struct PrivateFolder(PathBuf);

impl PrivateFolder {
    fn new() -> std::io::Result<Self> {
        // The path of a socket has at most 107 bytes.
        let parent = Some(std::env::temp_dir()).filter(|path| path.as_os_str().len() < 60);
        let name = format!("portolan-build-{:016x}", base::time::random());
        let path = parent.unwrap_or_else(|| "/tmp".into()).join(name);
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }
}

impl Drop for PrivateFolder {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.0));
    }
}
