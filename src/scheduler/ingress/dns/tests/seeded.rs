//! Draws histories of one name: two clusters, restores, closed ports, lost hosts, foreign records, and leaders that die
//! between two steps. Each cluster decides with the leader's own functions.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use fleet_types::ingress::{Conflict, Entrance, Reach, Zone};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{NAME, address, apply, by_hand, claimant, host_names, listed, text};
use crate::dns::listing::{Candidate, Test, listing};
use crate::dns::mark::{Claimant, Mark};
use crate::dns::plan::{Found, Plan, Step, Wildcard, Wish, plan};
use crate::dns::update::Update;
use crate::zones::Record;

const SEEDS: u64 = 150;
const EVENTS: usize = 24;
/// The address of somebody's own server, and that of the wildcard.
const FOREIGN: u8 = 200;
const BEHIND_WILDCARD: u8 = 201;

struct Host {
    name: String,
    address: IpAddr,
    is_up: bool,
    is_open: bool,
    is_drained: bool,
    changed_at: u64,
}

impl Host {
    fn works(&self) -> bool {
        self.is_up && self.is_open
    }
}

struct Cluster {
    account: &'static str,
    claimant: Claimant,
    hosts: Vec<Host>,
    entrance: Entrance,
    /// The entrance in its last backup.
    saved: Entrance,
    is_running: bool,
    has_route: bool,
}

impl Cluster {
    fn can_serve(&self) -> bool {
        self.is_running && self.has_route && self.hosts.iter().any(Host::works)
    }

    fn update(&self, now: u64) -> Update {
        let mut candidates = Vec::new();
        for host in &self.hosts {
            let since = Duration::from_secs(now - host.changed_at);
            candidates.push(Candidate {
                host: &host.name,
                address: host.address,
                serves: host.is_up,
                serves_for: since,
                test: if host.works() { Test::Passes } else { Test::Fails(Reach::Closed) },
                test_for: since,
                is_away: false,
                is_reserve: host.is_drained,
            });
        }
        let listing = self.has_route.then(|| listing(&self.entrance, &candidates));
        let hosts: BTreeSet<_> = self.hosts.iter().map(|host| host.address).collect();
        Update {
            zone_name: String::new(),
            zone: Zone::default(),
            claimant: self.claimant.clone(),
            hosts: host_names(&hosts),
            wish: Wish::new(NAME, &self.entrance, listing.as_ref(), hosts),
            listing,
            has_new_ttl: false,
            is_check: false,
            slowdown: 1,
        }
    }
}

struct World {
    seed: u64,
    random: StdRng,
    now: u64,
    records: Vec<Record>,
    has_wildcard: bool,
    clusters: Vec<Cluster>,
    last_address: u8,
    /// Whether an administrator has ever handed the name over.
    was_handed_over: bool,
    story: Vec<String>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = Self {
            seed,
            now: 0,
            records: if random.random_bool(0.1) { vec![by_hand(FOREIGN)] } else { Vec::new() },
            has_wildcard: random.random_bool(0.15),
            random,
            clusters: Vec::new(),
            last_address: 0,
            was_handed_over: false,
            story: Vec::new(),
        };
        world.add_cluster("production", 0, Entrance::default());
        world.add_cluster("staging", 0, Entrance::default());
        world.clusters[0].claimant.has_old_servers = world.random.random_bool(0.3);
        world.clusters[1].has_route = false;
        world
    }

    fn new_host(&mut self) -> Host {
        self.last_address += 1;
        let address = address(self.last_address);
        let is_open = self.random.random_bool(0.8);
        Host {
            name: address.to_string(),
            address,
            is_up: true,
            is_open,
            is_drained: false,
            changed_at: self.now,
        }
    }

    fn add_cluster(&mut self, account: &'static str, rank: u64, entrance: Entrance) {
        let hosts = (0..self.random.random_range(1..=3)).map(|_| self.new_host()).collect();
        let claimant = claimant(account, self.clusters.len(), rank);
        let saved = entrance.clone();
        self.clusters.push(Cluster {
            account,
            claimant,
            hosts,
            entrance,
            saved,
            is_running: true,
            has_route: true,
        });
    }

    fn draw_event(&mut self) {
        let at = self.random.random_range(0..self.clusters.len());
        let event = self.random.random_range(0..14);
        let new_host = self.new_host();
        let cluster = &mut self.clusters[at];
        let host_at = self.random.random_range(0..cluster.hosts.len());
        let host = &mut cluster.hosts[host_at];
        self.story.push(format!("event {event} in cluster {at} at {}", host.name));
        if event < 5 {
            host.changed_at = self.now;
        }

        match event {
            0 | 1 => host.is_up = !host.is_up,
            2 | 3 => host.is_open = !host.is_open,
            4 => host.is_drained = !host.is_drained,
            5 => cluster.hosts.push(new_host),
            6 => *host = new_host,
            7 => cluster.is_running = !cluster.is_running,
            8 => {
                cluster.has_route = !cluster.has_route;
                cluster.entrance.forget_findings();
            }
            9 => cluster.saved = cluster.entrance.clone(),
            10 => {
                cluster.is_running = self.random.random_bool(0.3);
                let (account, saved) = (cluster.account, cluster.saved.clone());
                self.add_cluster(account, 1000 + self.now, Entrance { consent: None, ..saved });
            }
            11 => self.hand_over(at),
            12 if !self.records.is_empty() => {
                apply(&mut self.records, &Step::Add(by_hand(FOREIGN)));
            }
            _ => cluster.claimant.has_old_servers = false,
        }
    }

    /// Follows the advice of a cluster, with the command or with the TXT record.
    fn hand_over(&mut self, at: usize) {
        let Cluster { entrance, claimant, .. } = &mut self.clusters[at];
        let Some(conflict) = entrance.conflict.clone().filter(|_| !claimant.has_old_servers) else {
            return;
        };
        self.was_handed_over = true;
        match &conflict {
            Conflict::Cluster { owner, .. } if self.random.random_bool(0.5) => {
                apply(&mut self.records, &Step::Add(text(&claimant.hand_over(Some(owner)))));
            }
            _ => entrance.consent = Some(conflict),
        }
    }

    fn decide(&self, at: usize) -> (Update, Plan) {
        let update = self.clusters[at].update(self.now);
        let is_bare = self
            .records
            .iter()
            .all(|record| record.address().is_some() || Mark::read(record).is_some());
        let matters = if update.wish.has_route { self.records.is_empty() } else { is_bare };
        let wildcard = (self.has_wildcard && matters).then(|| Wildcard {
            name: "*.a.test".to_owned(),
            target: "*.a.test".to_owned(),
            records: vec![by_hand(BEHIND_WILDCARD)],
        });
        let plan = plan(
            &Found { records: self.records.clone(), wildcard },
            &update.claimant,
            &update.wish,
        );
        (update, plan)
    }

    /// Each running cluster compares the name with the zone. With `has_faults`, leaders may die, or read at the same moment.
    fn tick(&mut self, seconds: u64, has_faults: bool) {
        self.now += seconds;
        let mut running: Vec<_> = (0..self.clusters.len()).collect();
        running.retain(|at| {
            self.clusters[*at].is_running
                && (self.clusters[*at].has_route || !self.clusters[*at].entrance.made.is_empty())
        });

        // A TXT record can't be written under a condition. So only such a race between two marks can be resolved afterwards.
        let is_race = has_faults
            && !self.has_wildcard
            && self.random.random_bool(0.3)
            && running.iter().all(|at| {
                self.clusters[*at].has_route && !self.clusters[*at].claimant.has_old_servers
            });
        let mut early: Vec<_> = running
            .iter()
            .map(|at| (is_race && self.records.is_empty()).then(|| self.decide(*at)))
            .collect();
        for (turn, at) in running.into_iter().enumerate() {
            let (update, plan) = early[turn].take().unwrap_or_else(|| self.decide(at));
            let dies = has_faults && !plan.steps.is_empty() && self.random.random_bool(0.2);
            let done = if dies {
                self.random.random_range(0..=plan.steps.len())
            } else {
                plan.steps.len()
            };
            if !plan.steps.is_empty() {
                update.note_intent(&mut self.clusters[at].entrance, &plan);
            }
            for step in &plan.steps[..done] {
                self.take(at, step);
            }
            if !dies {
                update.note_result(&mut self.clusters[at].entrance, &plan, self.now);
            }
        }
    }

    /// Takes a step, and checks what must hold after each one.
    fn take(&mut self, at: usize, step: &Step) {
        self.story.push(format!("cluster {at}: {step:?}"));
        let before = listed(&self.records);
        apply(&mut self.records, step);
        let after = listed(&self.records);
        let cluster = &self.clusters[at];

        for new in after.difference(&before) {
            let works = cluster.hosts.iter().any(|host| host.address == *new && host.works());
            self.check(works, "an address was added at which the site doesn't work");
            self.check(
                cluster.entrance.made.contains_key(new),
                "an address was added that the store doesn't have",
            );
        }
        self.check(
            before.is_empty() || !after.is_empty() || !cluster.has_route,
            "the last address was removed",
        );
        let has_lost_foreign = (&before - &after).contains(&address(FOREIGN));
        self.check(!has_lost_foreign || self.was_handed_over, "a foreign record was removed");
        let hides_wildcard = self.has_wildcard && before.is_empty() && !after.is_empty();
        self.check(!hides_wildcard || self.was_handed_over, "a wildcard has lost its visitors");
    }

    /// Checks what must hold after a quiet time.
    fn check_settled(&self) {
        let in_dns = listed(&self.records);
        let is_owner = |cluster: &&Cluster| {
            let is_rivalled = matches!(cluster.entrance.conflict, Some(Conflict::Cluster { .. }));
            cluster.is_running
                && !is_rivalled
                && cluster
                    .hosts
                    .iter()
                    .any(|host| cluster.entrance.made.contains_key(&host.address))
        };
        let owners: Vec<_> = self.clusters.iter().filter(is_owner).collect();
        self.check(owners.len() <= 1, "the name has two owners");

        for cluster in self.clusters.iter().filter(|cluster| cluster.can_serve()) {
            if cluster.entrance.conflict.is_some() {
                continue;
            }
            // A cluster that reports no conflict has all visitors, and each of them reaches the site.
            let mut working: BTreeSet<_> =
                cluster.hosts.iter().filter(|host| host.works()).map(|host| host.address).collect();
            self.check(
                !in_dns.is_disjoint(&working),
                "no visitor reaches a cluster that reports no conflict",
            );
            working.insert(address(FOREIGN));
            self.check(
                in_dns.is_subset(&working),
                "visitors reach an address that fails, or another cluster",
            );

            let is_later = |other: &Cluster| {
                other.account == cluster.account
                    && other.claimant.owner.rank > cluster.claimant.owner.rank
            };
            let is_superseded =
                self.clusters.iter().any(|other| is_later(other) && other.can_serve());
            self.check(
                !is_superseded || self.was_handed_over,
                "a source keeps the name although its successor works",
            );
        }
    }

    fn check(&self, holds: bool, what: &str) {
        assert!(holds, "seed {}: {what}\n{}\n{:?}", self.seed, self.story.join("\n"), self.records);
    }
}

#[test]
fn visitors_reach_an_address_that_works_and_a_name_has_one_owner() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for _ in 0..EVENTS {
            world.draw_event();
            for _ in 0..world.random.random_range(0..3) {
                world.tick(3, true);
            }
            if world.random.random_bool(0.4) {
                (0..4).for_each(|_| world.tick(30, false));
                world.check_settled();
            }
        }
    }
}
