//! Gives random commands for the project. A refusal is as good as a success: only the data counts.

use std::time::Duration;

use base::time;
use controller::{Admin, AdminError};
use fleet_types::api::{Change, Deployment, HostChange, Manner};
use fleet_types::standby::Rule;
use fleet_types::{Restart, Volume};
use host::simulated::Program;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep, timeout};

use super::super::project::{DATABASE, FILES, PROJECT, VOLUME, WEB};
use super::faults::seconds;
use super::site::{Node, Site};

pub(super) const PAUSE: Duration = Duration::from_millis(500);
/// How long a command is repeated or awaited.
const PATIENCE: Duration = Duration::from_secs(20);
const FOLDER: &str = "/srv/shop";

/// What the Compose file says.
#[derive(Clone, Debug)]
pub(super) struct File {
    pub version: u32,
    pub has_standby: bool,
    /// Whether it has the service with the bind mount. That may come later than the standby.
    pub has_uploads: bool,
    pub rule: Rule,
    pub stops_after: Duration,
}

impl File {
    /// The number of its containers with data.
    pub(super) fn writers(&self) -> usize {
        1 + usize::from(self.has_uploads)
    }

    fn deployment(&self) -> Deployment {
        let mut programs =
            vec![Program { volumes: [VOLUME.to_owned()].into(), ..self.program(DATABASE) }];
        programs.push(self.program(WEB));
        if self.has_uploads {
            let paths = [format!("{FOLDER}/uploads")].into();
            programs.push(Program { paths, ..self.program(FILES) });
        }

        let services = programs.iter().map(|own| (own.name.clone(), own.definition_with_mounts()));
        Deployment {
            services: services.collect(),
            volumes: [(VOLUME.to_owned(), Volume::default())].into(),
            data_folder: self.has_uploads.then(|| FOLDER.to_owned()),
            standby: self.has_standby.then(|| self.rule.clone()),
            knows_standby: true,
            converts_standby: true,
            ..Deployment::default()
        }
    }

    fn program(&self, name: &str) -> Program {
        Program {
            name: name.to_owned(),
            version: self.version,
            stops_after: self.stops_after,
            restart: Restart::Always,
            ..Program::default()
        }
    }
}

pub(super) struct Operator<'a> {
    pub site: &'a Site,
    pub admin: Admin,
    pub file: File,
    /// The least `after`. An update may add a few seconds.
    pub after: Duration,
    pub drained: Option<String>,
    pub rng: StdRng,
}

impl Operator<'_> {
    pub(super) async fn run(&mut self, end: Instant) {
        let pause = seconds(&mut self.rng, 6, 40);
        loop {
            sleep(pause.mul_f64(self.rng.random())).await;
            if time::now() > end {
                return;
            }

            let has_standby = self.file.has_standby;
            let (name, is_done) = match self.rng.random_range(0..12) {
                0..6 if !has_standby => ("standby_conversions_in", self.convert().await),
                0 => ("standby_conversions_out", self.convert().await),
                1..4 => ("standby_homes", self.move_home().await),
                4 | 5 => ("standby_confirmations", self.power_off_and_confirm().await),
                6..9 => ("standby_drains", self.drain_or_activate().await),
                9 => ("standby_downs", self.down_and_up().await),
                _ => ("standby_updates", self.update().await),
            };
            tracing::info!(name, is_done, file = ?self.file, "a routine has ended");
            if is_done {
                self.site.count(name);
            }
        }
    }

    /// Repeats a command until it is accepted or refused, or the operator gives up.
    pub(super) async fn send(&self, change: &Change) -> bool {
        let deadline = time::now() + PATIENCE;
        while time::now() < deadline {
            match self.admin.change(PROJECT, change, Manner::default()).await {
                Ok(_) => return true,
                Err(error @ (AdminError::Refused(_) | AdminError::NotFound(_))) => {
                    tracing::info!(%error, "a command is refused");
                    return false;
                }
                Err(error) => tracing::info!(%error, "a command has failed"),
            }
            sleep(PAUSE).await;
        }
        false
    }

    /// Deploys the file as it is now.
    pub(super) async fn up(&self) -> bool {
        self.send(&Change::Up(Box::new(self.file.deployment()))).await
    }

    /// Goes to the host that has the plain data. After `down`, the next `up` makes its own host the home host, and
    /// `x-standby` refuses a volume that is elsewhere.
    pub(super) fn follow_data(&mut self) {
        if let Some(last) = self.site.runs().pop() {
            self.admin.name = last.host;
        }
    }

    async fn update(&mut self) -> bool {
        self.file.version += 1;
        self.file.has_uploads |= self.rng.random::<bool>();
        let after = self.after + Duration::from_secs(self.rng.random_range(0..3));
        self.file.rule.after_ms = after.as_secs() * 1000;
        self.up().await
    }

    async fn convert(&mut self) -> bool {
        self.file.has_standby = !self.file.has_standby;
        self.up().await
    }

    async fn down_and_up(&mut self) -> bool {
        let is_down = self.send(&Change::Down { volumes: false, only: None }).await;
        sleep(seconds(&mut self.rng, 0, 10)).await;
        self.up().await && is_down
    }

    /// Without a standby, `compose home` leaves it to the user to move the data.
    async fn move_home(&mut self) -> bool {
        let Ok(state) = self.admin.state().await else { return false };
        let is_complete = state
            .standby(PROJECT)
            .is_some_and(|record| record.conversion.is_none() && record.missing_parts().is_empty());
        let host = self.any_host();
        is_complete && self.send(&Change::Home(host)).await
    }

    fn any_host(&mut self) -> String {
        self.site.nodes[self.rng.random_range(0..self.site.nodes.len())].name.clone()
    }

    pub(super) async fn drain_or_activate(&mut self) -> bool {
        let any = self.any_host();
        let active = self.site.active().map(|node| node.name.clone());
        let next = if self.rng.random_ratio(2, 3) { active.unwrap_or(any) } else { any };
        let (host, is_drained) = self.drained.take().map_or((next, true), |host| (host, false));

        let change = HostChange { is_drained: Some(is_drained), ..HostChange::default() };
        while self.admin.change_host(&host, &change).await.is_err() {
            sleep(PAUSE).await;
        }
        tracing::info!(host, is_drained, "a command was accepted");
        self.drained = is_drained.then_some(host);
        is_drained
    }

    /// Switches the active host off, confirms its loss, and switches it on again some time after the failover.
    async fn power_off_and_confirm(&mut self) -> bool {
        let Some((node, record)) = self.site.active().zip(self.site.record()) else { return false };
        let Ok(mut process) = timeout(PATIENCE, node.process.lock()).await else { return false };
        node.cut_power(&mut process);
        sleep(seconds(&mut self.rng, 1, 12)).await;

        let is_confirmed = self.confirm(node, record.epoch).await;
        let deadline = time::now() + self.after + PATIENCE;
        while is_confirmed
            && time::now() < deadline
            && self.site.record().is_some_and(|now| now.epoch == record.epoch)
        {
            sleep(PAUSE).await;
        }

        sleep(seconds(&mut self.rng, 0, 8)).await;
        node.start(&mut process);
        is_confirmed
    }

    /// Confirms the loss of a host that has no power.
    pub(super) async fn confirm(&self, node: &Node, epoch: u64) -> bool {
        self.site.history.lock().confirmed.insert(node.name.clone());
        self.send(&Change::Failover { epoch, is_confirmed: true }).await
    }
}
