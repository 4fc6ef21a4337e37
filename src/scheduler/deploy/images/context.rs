//! The fleet as a command sees it, and the choice of the hosts that work on an image.

use std::collections::{BTreeMap, BTreeSet};

use bollard::Docker;
use engines::Engines;
use engines::images::ImageError;
use engines::tunnel::Socket;
use fleet_types::api::FleetView;
use fleet_types::template::Credentials;
use fleet_types::{Image, Platform};
use futures::future::BoxFuture;

use super::credentials::Keychain;
use super::job::Job;
use super::notice::{Milestone, Notice};

/// Engines that can also be reached with a plain stream, which the `docker` client needs for a build.
pub trait EngineStreams: Engines {
    /// Opens a connection to the socket of the Engine on `host`.
    fn open_stream<'a>(&'a self, host: &'a str) -> BoxFuture<'a, std::io::Result<Box<dyn Socket>>>;
}

/// What a command needs to find, pull and build images.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The way to the hosts.
    pub engines: &'a dyn EngineStreams,
    /// The hosts.
    pub fleet: &'a FleetView,
    /// The project's home host.
    pub home: &'a str,
    /// The image that each service has, or has had before its removal.
    pub stored: &'a BTreeMap<String, Image>,
    /// What was built or pulled for the next `up`, by service. `None` if the servers are too old to remember that.
    pub ordered: Option<&'a BTreeMap<String, Image>>,
    /// Whether the command runs on the server that it talks to.
    pub is_on_server: bool,
    /// The Engine of this machine, if it has one and is no host of the fleet.
    pub local: Option<&'a Docker>,
    /// The user's credentials.
    pub keychain: &'a Keychain,
    /// Receives lines for the user.
    pub progress: &'a dyn Fn(Notice<'_>),
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context").field("home", &self.home).finish_non_exhaustive()
    }
}

/// A host with a client of its Engine.
#[derive(Clone, Debug)]
pub(super) struct Worker<'a> {
    pub(super) host: &'a str,
    pub(super) docker: Docker,
}

impl<'a> Context<'a> {
    /// Returns the working hosts with one of these platforms, or all if none is given. The home host
    /// comes first, and drained hosts come last.
    pub(super) fn hosts(&self, platforms: &BTreeSet<Platform>) -> Vec<&'a str> {
        let mut hosts: Vec<_> = self.fleet.hosts.iter().collect();
        hosts.retain(|(_, view)| {
            let fits = view.host.platform.runs(platforms);
            fits && view.is_up && view.host.problem.is_none() && !view.host.is_away
        });
        hosts.sort_by_key(|(name, view)| (*name != self.home, view.settings.is_drained));
        hosts.into_iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Connects to the host that pulls and builds an image. All commands choose the same one, so that
    /// `up` finds what `pull` and `build` have left.
    pub(super) async fn worker(&self, job: &Job<'_>) -> Result<Worker<'a>, ImageError> {
        let platforms = job.host_platforms();
        let Some(&host) = self.hosts(&platforms).first() else {
            return Err(ImageError::NoHost { name: job.name.clone(), platforms });
        };
        self.worker_on(host).await
    }

    pub(super) async fn worker_on(&self, host: &'a str) -> Result<Worker<'a>, ImageError> {
        match self.engines.connect(host).await {
            Ok(docker) => Ok(Worker { host, docker }),
            Err(error) => Err(ImageError::from(error).on(host)),
        }
    }

    pub(super) async fn credentials(&self, job: &Job<'_>) -> Option<Credentials> {
        self.keychain.get(&job.reference, &|text| self.warn(text)).await
    }

    /// Reports a line about an image.
    pub(super) fn say(&self, job: &Job<'_>, text: &str) {
        (self.progress)(Notice::Step { image: &job.name, milestone: None, text });
    }

    /// Reports a line about an image whose work has reached a milestone.
    pub(super) fn reach(&self, job: &Job<'_>, milestone: Milestone, text: &str) {
        (self.progress)(Notice::Step { image: &job.name, milestone: Some(milestone), text });
    }

    pub(super) fn warn(&self, text: &str) {
        (self.progress)(Notice::Warning(text));
    }
}
