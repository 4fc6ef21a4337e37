//! Checks that a cluster on slow disks and on long, thin links doesn't only stay correct, but works.
//!
//! The seeds with such machines end with these steps, each on a cluster without other faults:
//!
//! 1. An idle cluster holds no election.
//! 2. After its leader has fallen silent, the majority takes a write within [`failover_max`]. At the old leader, the
//!    time of leases stops.
//! 3. A follower that has missed some megabytes catches up at nearly the rate of its link.
//! 4. While all disks hang, reads go on and a lease is renewed. The next leader keeps these renewals too.
//! 5. A follower whose disk was set back helps no candidate that lacks an acknowledged write.

use std::collections::BTreeSet;
use std::time::Duration;

use base::model::{Answer, Command, KvOp, KvVerb, Query, ReadOptions, SessionId};
use base::time;
use bytes::Bytes;
use client::{Client, Lease, LeaseOptions};
use futures::future::try_join_all;
use raft::sim::World;
use server::replica::Replica;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::nemesis::Nemesis;
use crate::plan::SlowMachines;
use crate::shared::SharedState;
use crate::{check, elections};

const IDLE_TIME: Duration = Duration::from_secs(10);
/// A follower misses this many values of this many bytes.
const MISSED_VALUES: u32 = 50;
const VALUE_BYTES: u32 = 50_000;
/// A lease lasts for twice this time, as that of a host does.
const LEASE_TTL: Duration = Duration::from_secs(3);
/// For how long all disks hang.
const STALL_TIME: Duration = Duration::from_secs(15);
/// The limit for whatever has no limit of its own.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether a seed has slow machines. These are seeds of Consul's protocol.
pub(crate) fn is_slow_seed(seed: u64) -> bool {
    matches!(seed % 10, 1 | 5)
}

/// The time from the leader's last message until the majority has taken a write.
fn failover_max(machines: SlowMachines) -> Duration {
    Duration::from_secs(3) + machines.round_trip * 12 + machines.sync * 6
}

/// Runs all steps.
pub(crate) async fn check(
    world: &'static World,
    machines: SlowMachines,
    shared: &SharedState,
    nemesis: &mut Nemesis,
) -> Result<(), String> {
    if shared.running_servers().len() < elections::SERVERS_MIN {
        return Ok(());
    }
    let mut steps = Steps { world, machines, shared, nemesis };
    steps.stay_idle().await?;
    steps.fail_over().await?;
    steps.catch_up().await?;
    steps.stall_all_disks().await?;
    steps.set_a_disk_back().await
}

struct Steps<'a> {
    world: &'static World,
    machines: SlowMachines,
    shared: &'a SharedState,
    nemesis: &'a mut Nemesis,
}

impl Steps<'_> {
    fn replica(&self, number: u64) -> Replica {
        let mut running = self.shared.running_servers().into_iter();
        running
            .find_map(|(other, (replica, _))| (other == number).then_some(replica))
            .expect("it runs")
    }

    /// Waits until all servers have the same state. Returns the leader and the followers.
    async fn settle(&self) -> Result<(u64, Vec<u64>), String> {
        check::wait_until_converged(self.shared, PATIENCE).await?;
        let leader = elections::wait_for_stable_leader(self.shared).await?.leader;
        let all = self.shared.running_servers().into_iter().map(|(number, _)| number);
        Ok((leader, all.filter(|number| *number != leader).collect()))
    }

    async fn stay_idle(&self) -> Result<(), String> {
        let before = elections::wait_for_stable_leader(self.shared).await?;
        self.nemesis.slow_down();
        sleep(IDLE_TIME).await;
        let after = elections::leadership(self.shared);
        if after != Some(before) {
            return Err(format!("an idle cluster on slow machines: {before:?} became {after:?}"));
        }
        Ok(())
    }

    async fn fail_over(&self) -> Result<(), String> {
        let leader = elections::wait_for_stable_leader(self.shared).await?.leader;
        let mut numbers = self.shared.running_servers().into_iter().map(|(number, _)| number);
        let follower =
            self.replica(numbers.find(|number| *number != leader).expect("there are others"));
        elections::cut_off(self.world, self.shared, leader);
        let old_leader = self.replica(leader);
        let cut_at = time::now();
        // The leader first waits for answers, of which some are on their way, and looks four times a second.
        let noticing = old_leader.timeouts().answer
            + self.machines.round_trip * 2
            + Duration::from_millis(500);
        let stops_by = old_leader.cluster_time().after(noticing);

        let write = async {
            follower.leader_changed().await;
            while put(&follower, "after", 1).await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let limit = failover_max(self.machines);
        timeout(limit, write)
            .await
            .map_err(|_late| format!("the majority took no write within {limit:?}"))?;

        sleep_until(cut_at + noticing * 2).await;
        if old_leader.cluster_time() > stops_by {
            return Err("leases run down at a leader without a majority".to_owned());
        }
        self.world.net.set_cuts(BTreeSet::new());
        Ok(())
    }

    async fn catch_up(&mut self) -> Result<(), String> {
        self.nemesis.speed_up();
        let (leader, followers) = self.settle().await?;
        self.nemesis.kill(followers[0]).await;
        let leader = self.replica(leader);
        try_join_all((0..MISSED_VALUES).map(|_| put(&leader, "large", VALUE_BYTES))).await?;
        let goal = leader.status().committed;
        self.nemesis.slow_down();
        self.nemesis.start(followers[0]).await?;
        let SlowMachines { round_trip, sync, rate } = self.machines;
        let on_the_link = Duration::from_secs((MISSED_VALUES * VALUE_BYTES).into()) / rate;
        let limit = on_the_link * 5 / 4 + Duration::from_secs(2) + round_trip * 20 + sync * 8;
        let follower = self.replica(followers[0]);
        until(time::now() + limit, || follower.status().applied >= goal).await.ok_or_else(|| {
            format!(
                "after {limit:?}, a follower has {} of {goal} entries",
                follower.status().applied
            )
        })
    }

    async fn stall_all_disks(&mut self) -> Result<(), String> {
        self.nemesis.speed_up();
        let (leader, followers) = self.settle().await?;
        let follower = self.replica(followers[0]);
        let node = crate::server::name(followers[0]);
        let options = LeaseOptions { purpose: "a stall", node: &node, ttl: LEASE_TTL };
        let lease = Lease::create(&Client::local(follower.clone()), options).await;
        let lease = lease.map_err(|error| format!("no lease: {error}"))?;
        // In the store, half of the lease's time is over when the disks begin to hang.
        sleep(LEASE_TTL).await;
        put(&follower, "time", 1).await?;
        self.nemesis.slow_down();
        let all = [&followers[..], &[leader]].concat();
        for number in &all {
            self.nemesis.stall_disk(*number);
        }
        let end = time::now() + STALL_TIME;
        let mut renewed = time::now();
        while time::now() < end {
            exists(&follower, lease.id())
                .await
                .map_err(|error| format!("a read while all disks hang: {error}"))?;
            renewed = time::now();
            lease
                .renew()
                .await
                .map_err(|error| format!("a renewal while all disks hang: {error}"))?;
            sleep(LEASE_TTL / 6).await;
        }
        // No renewal has reached a disk, so the next leader knows none.
        for number in &all {
            self.nemesis.kill(*number).await;
        }
        self.nemesis.speed_up();
        for number in &all {
            self.nemesis.start(*number).await?;
        }
        let follower = self.replica(followers[0]);
        while exists(&follower, lease.id()).await != Ok(false) {
            if renewed.elapsed() > PATIENCE {
                return Err("a lease that nobody renews does not end".to_owned());
            }
            sleep(POLL_INTERVAL).await;
        }
        if renewed.elapsed() < LEASE_TTL * 2 {
            return Err(format!(
                "the next leader has ended a lease {:?} after its renewal",
                renewed.elapsed()
            ));
        }
        Ok(())
    }

    /// A bare majority stores a write. Then its leader dies, and the disk of one more is set back. The others
    /// of that majority are cut off, so only the server that was set back could protect the write.
    async fn set_a_disk_back(&mut self) -> Result<(), String> {
        let (leader, followers) = self.settle().await?;
        let (with_write, without) = followers.split_at(followers.len().div_ceil(2));
        self.cut(&[leader], without);
        put(&self.replica(leader), "acknowledged", 1).await?;
        sleep(Duration::from_millis(200)).await;
        let forgetful = with_write[0];
        self.nemesis.kill(forgetful).await;
        self.nemesis.set_back(forgetful);
        // By now the servers without the write ask for votes, and may be quicker than the leader.
        sleep(Duration::from_secs(3)).await;
        self.nemesis.start(forgetful).await?;
        let replica = self.replica(forgetful);
        // The leader may refill it before its first heartbeat.
        let has_noticed = || replica.is_refilling() || replica.status().applied > 0;
        let noticed = async {
            while !has_noticed() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(PATIENCE, noticed)
            .await
            .map_err(|_late| "nobody notices a disk that was set back")?;
        if replica.is_refilling() {
            self.nemesis.kill(leader).await;
            self.cut(&with_write[1..], &[without, &[forgetful]].concat());
            sleep(Duration::from_secs(4)).await;
            self.nemesis.start(leader).await?;
        }
        self.world.net.set_cuts(BTreeSet::new());
        check::wait_until_available(self.shared, PATIENCE).await?;
        check::wait_until_converged(self.shared, PATIENCE).await?;
        let read =
            replica.read(Query::Kv("slow/acknowledged".to_owned()), ReadOptions::default()).await;
        match read.as_ref().map(|read| &*read.answer) {
            Ok(Answer::Kv(entries)) if !entries.is_empty() => Ok(()),
            other => {
                Err(format!("after a disk was set back, an acknowledged write reads as {other:?}"))
            }
        }
    }

    /// Cuts the links between these two groups, and repairs all others.
    fn cut(&self, some: &[u64], others: &[u64]) {
        let pairs = some
            .iter()
            .flat_map(|one| others.iter().flat_map(|other| [(*one, *other), (*other, *one)]));
        self.world.net.set_cuts(pairs.collect());
    }
}

async fn put(replica: &Replica, name: &str, bytes: u32) -> Result<(), String> {
    let verb = KvVerb::Set { value: Bytes::from(vec![7; bytes as usize]), flags: 0 };
    let written = replica.write(&Command::Kv(KvOp { key: format!("slow/{name}"), verb })).await;
    written.map(drop).map_err(|error| format!("a write has failed: {error}"))
}

async fn exists(replica: &Replica, id: SessionId) -> Result<bool, String> {
    let read = replica.read(Query::Session(id), ReadOptions::default()).await;
    let read = read.map_err(|error| error.to_string())?;
    Ok(matches!(&*read.answer, Answer::Sessions(found) if !found.is_empty()))
}

/// `None` if the condition doesn't hold by the deadline.
async fn until(deadline: Instant, condition: impl Fn() -> bool) -> Option<()> {
    let wait = async {
        while !condition() {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout_at(deadline, wait).await.ok()
}
