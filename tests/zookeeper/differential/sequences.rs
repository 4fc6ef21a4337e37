//! Runs the comparison. `PORTOLAN_PARITY_SEED` and `PORTOLAN_PARITY_STEPS` choose other random steps.

use std::collections::BTreeSet;

use zookeeper_proto::{ErrorCode, EventKind};

use super::intended::{Difference, differences};
use super::random::Round;
use super::side::{LOGINS, Observed, Side, Step};
use super::unusual;
use crate::harness::{Rng, is_consul, setting};
use crate::zookeeper::ensemble::Ensemble;
use crate::zookeeper::real::Release;

const ROUND_STEPS: usize = 150;
/// ZooKeeper's cache of replies would return the old usage of a quota, which changes without a new version.
const REAL_SETTINGS: [&str; 3] = [
    "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "enforceQuota=true",
    "maxResponseCacheSize=0",
];

struct Pair {
    real: Side,
    ours: Side,
    failures: usize,
    errors: BTreeSet<ErrorCode>,
    events: BTreeSet<EventKind>,
}

impl Pair {
    async fn observe(&mut self, session: usize, step: &Step) -> (Observed, Observed) {
        tokio::join!(
            Box::pin(self.real.observe(session, step)),
            Box::pin(self.ours.observe(session, step))
        )
    }

    fn fail(&mut self, what: &str, (real, ours): &(Observed, Observed)) {
        println!("{what}\n  real: {real:?}\n  ours: {ours:?}");
        self.failures += 1;
    }

    async fn agrees(&mut self, session: usize, step: &Step) -> bool {
        let both = self.observe(session, step).await;
        let (real, ours) = &both;
        self.errors.extend(real.result.as_ref().err());
        self.events.extend(real.later_events.iter().flatten().map(|event| event.kind));
        if real != ours {
            self.fail(&format!("session {session}: {step:?}"), &both);
        }
        real == ours
    }

    /// A round ends at its first difference, from which others would follow.
    async fn run_round(&mut self, steps: &[(usize, Step)]) {
        for (session, step) in steps {
            if !self.agrees(*session, step).await {
                break;
            }
        }
        for session in 0..LOGINS.len() {
            self.observe(session, &Step::Replace).await;
        }
    }

    async fn confirm(&mut self, difference: Difference) {
        for request in difference.before {
            self.agrees(0, &Step::Call(request)).await;
        }
        let both = self.observe(difference.session, &Step::Call(difference.request)).await;
        let shows = |observed: &Observed, text| format!("{observed:?}").contains(text);
        if both.0 == both.1 || !shows(&both.0, difference.real) || !shows(&both.1, difference.ours)
        {
            self.fail(&format!("not as listed: {}", difference.reason), &both);
        }
    }
}

#[tokio::test]
async fn three_servers_answer_like_zookeeper() {
    if is_consul() {
        return;
    }
    let Some(release) = Release::find() else { return };
    let seed: u64 = setting("PORTOLAN_PARITY_SEED").map_or(1, |seed| seed.parse().unwrap());
    let steps: usize =
        setting("PORTOLAN_PARITY_STEPS").map_or(1200, |steps| steps.parse().unwrap());
    let (real, ours) = tokio::join!(
        release.start(&REAL_SETTINGS),
        Ensemble::start(3, &["zookeeper { enforce_quotas = true }"])
    );
    let mut pair = Pair {
        real: Side::open(vec![real.address()]).await,
        ours: Side::open(ours.addresses()).await,
        failures: 0,
        errors: BTreeSet::new(),
        events: BTreeSet::new(),
    };
    let mut rng = Rng::new(seed);
    for number in 0..steps.div_ceil(ROUND_STEPS) {
        pair.run_round(&Round::new(&mut rng, number).steps(ROUND_STEPS)).await;
    }
    println!("seed {seed}, {steps} steps: {:?}, {:?}", pair.errors, pair.events);
    let is_varied = pair.errors.len() >= 8 && pair.events.len() == 4;
    for request in unusual::requests() {
        pair.agrees(0, &Step::Call(request)).await;
    }
    for difference in differences() {
        pair.confirm(difference).await;
    }
    assert_eq!(pair.failures, 0, "the differences are printed above");
    assert!(is_varied, "the sequence tests too little");
}
