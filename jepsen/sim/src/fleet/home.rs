//! Replaces the home host by another machine with its name, and has the rule for the project's paths.
//!
//! The service that writes to such a path has to wait until the operator names a new home host.

use std::time::Duration;

use base::time;
use client::{Collection, Raw};
use fleet_types::api::Change;
use fleet_types::keys;
use host::simulated::Engine;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::operator::Operator;
use super::oracle::Oracle;
use super::processes::{Engines, Host};
use super::project::{FILES, HOME};
use super::record::SharedRecord;

/// What the Engine of the later machine calls itself in its runs.
const SUCCESSOR: &str = "the second h1";
/// How long the service has to resist starting there.
const TEMPTATION: Duration = Duration::from_secs(40);

/// An administrator who loses the home host.
pub(super) struct HomeLoss {
    pub record: SharedRecord,
    pub rng: StdRng,
    /// The Engine of the lost machine, once it is lost.
    pub lost: Option<Engine>,
}

impl HomeLoss {
    pub(super) async fn play(
        &mut self,
        home: &mut Host,
        engines: &mut Engines,
        operator: &Operator,
    ) {
        let engine = Engine::new(SUCCESSOR, Duration::from_millis(40));
        self.lost = engines.insert(HOME.to_owned(), engine.clone());
        home.replace(engine);
        // The new machine may come before the leader has seen that the old one is gone.
        if self.rng.random() {
            let hosts = Collection::<Raw>::new(&operator.admin.client, &keys::full(keys::HOST));
            while operator.admin.client.transact([hosts.remove(HOME)]).await.is_err() {
                sleep(Duration::from_secs(1)).await;
            }
            sleep(Duration::from_secs(self.rng.random_range(0..15))).await;
        }
        home.start();
        sleep(TEMPTATION).await;
        let mut hosts: Vec<_> = engines.keys().collect();
        hosts.retain(|host| operator.drained.as_ref() != Some(host));
        let host = hosts[self.rng.random_range(0..2)];
        let machine = if host == HOME { SUCCESSOR } else { host };
        self.record.lock().new_home = Some((time::now(), machine.to_owned()));
        operator.send(Change::Home(host.clone())).await;
        super::copies::refill(&operator.admin).await;
    }
}

impl Oracle<'_> {
    pub(super) fn run_away_from_home(&self) -> Option<String> {
        self.of(FILES).find_map(|run| {
            let named = self.record.new_home.as_ref().filter(|(at, _)| *at <= run.started);
            let home = named.map_or(HOME, |(_, machine)| machine);
            (run.host != home).then(|| format!("{} lacked the files of {home}", self.describe(run)))
        })
    }
}
