//! Gives random commands. Each is repeated until it is accepted, so the wanted state is always known.

use std::collections::BTreeSet;
use std::time::Duration;

use base::time;
use controller::{Admin, AdminError};
use fleet_types::api::{Change, HostChange, Manner};
use host::simulated::Program;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep};

use super::features::Features;
use super::project::{MIGRATION, PROJECT, RING, Release, WEB, services};
use super::record::{Rerun, SharedRecord};

const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Operator {
    pub admin: Admin,
    /// The project as the commands so far want it.
    pub wanted: Release,
    pub drained: Option<String>,
    hosts: Vec<String>,
    services: Vec<&'static str>,
    record: SharedRecord,
    rng: StdRng,
}

impl Operator {
    pub(super) fn new(
        admin: Admin,
        hosts: Vec<String>,
        features: Features,
        record: SharedRecord,
        mut rng: StdRng,
    ) -> Self {
        let (wanted, services) = (Release::first(features, &mut rng), services(features));
        Self { admin, wanted, drained: None, hosts, services, record, rng }
    }

    /// Deploys the project, and changes it until `end`. It is meant to run then.
    pub(super) async fn run(&mut self, end: Instant) {
        let pause = Duration::from_secs(self.rng.random_range(3..20));
        self.up(&self.services.clone()).await;
        loop {
            let next = time::now() + pause.mul_f64(self.rng.random());
            if next > end {
                return;
            }
            tokio::time::sleep_until(next).await;
            self.give_command().await;
        }
    }

    async fn give_command(&mut self) {
        let some: Vec<_> = self.services.iter().copied().filter(|_| self.rng.random()).collect();
        match self.rng.random_range(0..14) {
            0 => self.up(&[]).await,
            1..4 => self.up(&some).await,
            4..6 => {
                self.wanted.web_copies = self.rng.random_range(0..=6);
                let scaled = self.services.iter().filter(|name| [WEB, RING].contains(name));
                let counts =
                    scaled.map(|name| ((*name).to_owned(), self.wanted.copies(name))).collect();
                self.send(Change::Scale(counts)).await;
            }
            6 => self.send(Change::Restart(some.into_iter().map(str::to_owned).collect())).await,
            7 => {
                self.send(Change::Stop(BTreeSet::new())).await;
                sleep(Duration::from_millis(self.rng.random_range(0..4_000))).await;
                self.send(Change::Start(BTreeSet::new())).await;
            }
            8..11 => self.drain_or_activate().await,
            11..13 => self.break_web().await,
            _ => {
                let volumes = self.rng.random_ratio(1, 3);
                self.send(Change::Down { volumes, only: None }).await;
                self.wanted.downs += 1;
                self.wanted.purges += u32::from(volumes);
                self.up(&self.services.clone()).await;
            }
        }
    }

    async fn up(&mut self, changed: &[&str]) {
        let number = u32::try_from(self.record.lock().releases.len()).expect("a run is short");
        for program in self.wanted.programs.values_mut() {
            if changed.contains(&program.name.as_str()) {
                program.version = number;
            }
        }
        self.record.lock().releases.push(self.wanted.clone());
        self.send(Change::Up(Box::new(self.wanted.deployment()))).await;
    }

    /// Deploys a version that never gets healthy, and takes it back before, during or after the rollback.
    async fn break_web(&mut self) {
        let good = self.wanted.programs[WEB].clone();
        self.wanted.programs.insert(WEB, Program { is_broken: true, ..good.clone() });
        self.up(&[WEB]).await;
        sleep(Duration::from_millis(self.rng.random_range(0..6_000))).await;
        self.wanted.programs.insert(WEB, good);
        self.up(&[]).await;
    }

    pub(super) async fn send(&self, change: Change) {
        let sent = time::now();
        let revision = loop {
            match self.admin.change(PROJECT, &change, Manner::default()).await {
                Ok(accepted) => break accepted.revision,
                // An attempt with an unknown outcome has removed the project.
                Err(AdminError::NotFound(_)) if matches!(change, Change::Down { .. }) => break 0,
                Err(error) => tracing::debug!(%error, "a command has failed"),
            }
            sleep(RETRY_PAUSE).await;
        };
        let reruns = match &change {
            Change::Up(_) | Change::Start(_) => true,
            Change::Restart(names) => names.is_empty() || names.contains(MIGRATION),
            _ => false,
        };
        let shown: String = format!("{change:?}").chars().take(60).collect();
        tracing::info!(revision, shown, "a command was accepted");
        let mut record = self.record.lock();
        record.commands += 1;
        record.reruns.extend(reruns.then_some(Rerun { sent, downs: self.wanted.downs, revision }));
    }

    async fn drain_or_activate(&mut self) {
        let random = self.hosts[self.rng.random_range(0..self.hosts.len())].clone();
        let (host, is_drained) = self.drained.take().map_or((random, true), |host| (host, false));
        let change = HostChange { is_drained: Some(is_drained), ..HostChange::default() };
        while self.admin.change_host(&host, &change).await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
        tracing::info!(host, is_drained, "a command was accepted");
        self.record.lock().commands += 1;
        self.drained = is_drained.then_some(host);
    }
}
