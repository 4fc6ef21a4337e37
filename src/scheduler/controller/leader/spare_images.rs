//! Keeps the image of each service, and that of Caddy, on three hosts, so that a container can move without a registry.
//!
//! A registry may be away when a host dies, its login may have ended, or it never had the image. A host that
//! runs a container has its image, and no prune removes that. For the rest, the leader asks the Engines, and
//! copies the image where it is missing. It asks again when the hosts change, when one of them reports that it
//! has deleted an image, and every ten minutes. No deployment waits for this.
//!
//! The standby host of a project gets all its images besides.
//!
//! Drained hosts don't count, and each platform of an image gets three hosts. A failed transfer is logged and retried.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::Engines;
use engines::images::{self, ImageError};
use fleet_types::standby::Machine;
use fleet_types::{Image, Platform, Standing, State};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// How many hosts have each image.
const HOLDERS: usize = 3;
/// Maximum number of hosts that are asked for an image.
const CANDIDATES_MAX: usize = 20;
/// Maximum number of images that are checked or copied at the same time.
const CHECKS_MAX: usize = 2;
/// The shortest time between two looks at the records.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The first pause after a failure. It doubles up to the pause between two checks that succeed.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_mins(10);

/// The id of an image, and one of its platforms. A host has only the variant for its own.
type Variant = (String, Platform);

/// An image that too few hosts are known to have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Need {
    image: Image,
    /// The hosts that run it, or are getting it for a container.
    users: BTreeSet<String>,
    /// The other hosts that may keep it, the best first, each with its count of removed images.
    candidates: Vec<(String, u64)>,
    /// The standby hosts that need it, each with its count of removed images.
    standbys: BTreeMap<String, u64>,
}

/// The task that looks after one image.
struct Keeper {
    /// A change doesn't interrupt a copy, and counts for the next check.
    need: tokio::sync::watch::Sender<Need>,
    /// The standby hosts of the last check that has ended, whatever its result was.
    checked: Arc<Mutex<BTreeSet<String>>>,
    task: AbortHandle,
}

pub(super) struct SpareImages {
    engines: Option<Arc<dyn Engines>>,
    keepers: BTreeMap<Variant, Keeper>,
    tasks: JoinSet<()>,
    turns: Arc<Semaphore>,
    next_look: Instant,
}

impl SpareImages {
    pub(super) fn new(engines: Option<Arc<dyn Engines>>) -> Self {
        let (turns, next_look) = (Arc::new(Semaphore::new(CHECKS_MAX)), time::now());
        Self { engines, keepers: BTreeMap::new(), tasks: JoinSet::new(), turns, next_look }
    }

    /// Starts, notifies and ends the tasks as the records ask.
    pub(super) fn review(&mut self, state: &State) {
        let Some(engines) = self.engines.as_ref().filter(|_| time::now() >= self.next_look) else {
            return;
        };
        self.next_look = time::now() + LOOK_INTERVAL;
        let needs = needs(state);
        for (_, keeper) in self.keepers.extract_if(.., |id, _| !needs.contains_key(id)) {
            keeper.task.abort();
        }
        while self.tasks.try_join_next().is_some() {}
        for (id, need) in needs {
            if let Some(keeper) = self.keepers.get(&id) {
                keeper.need.send_if_modified(|known| std::mem::replace(known, need) != *known);
                continue;
            }
            let (need, changes) = tokio::sync::watch::channel(need);
            let (turns, checked) = (Arc::clone(&self.turns), Arc::default());
            let work = keep(Arc::clone(engines), changes, turns, Arc::clone(&checked));
            self.keepers.insert(id, Keeper { need, checked, task: self.tasks.spawn(work) });
        }
    }

    /// The standby hosts that may still be getting an image. A planned move waits for that while the services run.
    pub(super) fn awaited_hosts(&self) -> BTreeSet<String> {
        let mut hosts = BTreeSet::new();
        for keeper in self.keepers.values() {
            let (need, checked) = (keeper.need.borrow(), keeper.checked.lock());
            hosts.extend(need.standbys.keys().filter(|host| !checked.contains(*host)).cloned());
        }
        hosts
    }
}

/// The images that need spare copies.
fn needs(state: &State) -> BTreeMap<Variant, Need> {
    let platforms: BTreeSet<_> = state.hosts.values().map(|host| &host.platform).collect();
    let of_platform = |platform: &Platform| {
        let needs = needs_on(state, platform).into_iter();
        needs.map(|(id, need)| ((id, platform.clone()), need)).collect::<Vec<_>>()
    };
    platforms.into_iter().flat_map(of_platform).collect()
}

/// The same for the hosts of one platform, by the ids of the images.
fn needs_on(state: &State, platform: &Platform) -> BTreeMap<String, Need> {
    let is_other = |host: &str| state.hosts.get(host).is_some_and(|own| own.platform != *platform);
    let runs = |image: &Image| platform.runs(&image.platforms);
    let is_up = |host: &str| state.standing(host) == Standing::Up;
    let mut needs = BTreeMap::<String, Need>::new();
    for (name, project) in state.projects.iter().filter(|(_, project)| !project.is_ending) {
        // The images of this project that still have too few users.
        let mut scarce = BTreeSet::new();
        for service in project
            .services
            .values()
            .filter(|service| service.one_off_of.is_none() && runs(&service.image))
        {
            let new = || Need { image: service.image.clone(), ..Need::default() };
            let need = needs.entry(service.image.id.clone()).or_insert_with(new);
            let standby = state.standby(name).into_iter();
            for Machine { name: host, .. } in
                standby.flat_map(|own| own.standby.iter().chain(&own.candidate))
            {
                if is_up(host) && !is_other(host) {
                    need.standbys.insert(host.clone(), state.hosts[host].image_removals);
                }
            }
            scarce.insert(&service.image.id);
        }
        let assignments = state.assignments.get(name).into_iter().flatten();
        for (host, assignment) in assignments.filter(|(host, _)| is_up(host) && !is_other(host)) {
            let active = assignment.instances.values().filter(|copy| copy.wanted.is_active());
            let services = active.filter_map(|copy| project.services.get(&copy.service));
            for id in services.map(|service| &service.image.id).collect::<BTreeSet<_>>() {
                let Some(need) = needs.get_mut(id) else { continue };
                need.users.insert(host.clone());
                if need.users.len() >= HOLDERS {
                    scarce.remove(id);
                }
            }
            if scarce.is_empty() {
                break;
            }
        }
    }
    for image in ingress::proxy_images(state).into_iter().filter(runs) {
        let host = image.source.clone();
        let need = needs.entry(image.id.clone()).or_insert(Need { image, ..Need::default() });
        if is_up(&host) {
            need.users.insert(host);
        }
    }
    needs.retain(|id, Need { image, users, candidates, standbys }| {
        // No host has pulled this variant, so none could give it.
        if image.digest.is_some() && users.is_empty() && is_other(&image.source) {
            return false;
        }
        let fitting = state.hosts.get_key_value(&image.source).into_iter();
        let fitting = fitting.chain(state.hosts.iter().filter(|(name, _)| **name != image.source));
        let fitting = fitting.filter(|(name, _)| {
            !is_other(name) && !users.contains(*name) && is_up(name) && !state.is_drained(name)
        });
        let fitting = fitting.map(|(name, host)| (name.clone(), host.image_removals));
        candidates.extend(fitting.take(CANDIDATES_MAX));
        if !is_up(&image.source) {
            image.source.clear();
        }
        standbys.retain(|host, _| !users.contains(host));
        !id.is_empty() && (users.len() < HOLDERS && !candidates.is_empty() || !standbys.is_empty())
    });
    needs
}

async fn keep(
    engines: Arc<dyn Engines>,
    mut changes: tokio::sync::watch::Receiver<Need>,
    turns: Arc<Semaphore>,
    checked: Arc<Mutex<BTreeSet<String>>>,
) {
    let mut next_pause = PAUSE_MIN;
    loop {
        let turn = turns.acquire().await;
        let need = changes.borrow_and_update().clone();
        let pause = match Box::pin(supply(&*engines, &need)).await {
            Ok(()) => {
                next_pause = PAUSE_MIN;
                PAUSE_MAX
            }
            Err(error) => {
                if next_pause == PAUSE_MIN {
                    tracing::warn!(image = need.image.name, %error, "cannot make a spare copy of an image");
                }
                let doubled = (next_pause * 2).min(PAUSE_MAX);
                std::mem::replace(&mut next_pause, doubled)
            }
        };
        drop(turn);
        *checked.lock() = need.standbys.into_keys().collect();
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = changes.changed() => {}
        }
    }
}

/// Gives an image to the standby hosts first, and then to other hosts.
async fn supply(engines: &dyn Engines, need: &Need) -> Result<(), ImageError> {
    let others = need.candidates.iter().map(|(host, _)| host);
    let sources: Vec<_> = need.users.iter().chain(others).cloned().collect();

    let mut result = Ok(());
    for host in need.standbys.keys() {
        let supplied = async {
            if images::locate(&engines.connect(host).await?, &need.image).await?.is_none() {
                images::deliver(engines, &need.image, host, &sources).await?;
            }
            Ok(())
        };
        result = result.and(supplied.await.map_err(|error: ImageError| error.on(host)));
    }
    result.and(Box::pin(complete(engines, need)).await)
}

/// Copies an image until enough hosts have it.
async fn complete(engines: &dyn Engines, need: &Need) -> Result<(), ImageError> {
    let (mut holders, mut lacking) = (Vec::from_iter(need.users.clone()), Vec::new());
    let mut result = Ok(());
    for (host, _) in &need.candidates {
        if holders.len() >= HOLDERS {
            return Ok(());
        }
        match async { images::locate(&engines.connect(host).await?, &need.image).await }.await {
            Ok(Some(_)) => holders.push(host.clone()),
            Ok(None) => lacking.push(host),
            Err(error) => result = Err(error.on(host)),
        }
    }
    // One host may fail, as with a full disk. If more do, the cause is rather the source.
    for host in lacking.into_iter().take(HOLDERS) {
        if holders.len() >= HOLDERS {
            break;
        }
        match images::deliver(engines, &need.image, host, &holders).await {
            Ok(bytes) => {
                tracing::info!(
                    image = need.image.name,
                    host,
                    bytes,
                    "made a spare copy of an image"
                );
                holders.push(host.clone());
            }
            Err(error) => result = Err(error.on(host)),
        }
    }
    if holders.len() >= HOLDERS { Ok(()) } else { result }
}

#[cfg(test)]
mod tests {
    use fleet_types::ingress::{Served, Settings};
    use planner::testing::{Fleet, on};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_hosts_that_are_left_keep_an_image_that_few_run() {
        let mut fleet = Fleet::new(4);
        fleet.up(&json!({
            "one": {"image": {"id": "rare", "source": "h3"}, "placement": {"constraints": on("h2")}},
            "all": {"image": {"id": "common"}, "is_global": true},
        }));
        let candidates = |state: &State| {
            let needs = needs(state);
            needs[&("rare".to_owned(), Platform::default())]
                .candidates
                .iter()
                .map(|(host, _)| host.clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(needs(&fleet.state).into_keys().map(|(id, _)| id).collect::<Vec<_>>(), ["rare"]);
        assert_eq!(candidates(&fleet.state), ["h3", "h1", "h4"]);
        fleet.cut(&["h3"], 60);
        assert_eq!(candidates(&fleet.state), ["h1", "h4"]);
    }

    #[test]
    fn the_image_of_the_only_entry_host_gets_spare_copies() {
        let mut state = Fleet::new(3).state;
        state.ingress.settings = Some(Settings::default());
        let served = Served { image_id: Some("caddy".to_owned()), ..Served::default() };
        state.ingress.served.insert("h1".to_owned(), served);

        let candidates = &needs(&state)[&("caddy".to_owned(), Platform::default())].candidates;
        assert_eq!(candidates.iter().map(|(host, _)| host).collect::<Vec<_>>(), ["h2", "h3"]);
    }

    #[test]
    fn each_platform_that_has_an_image_keeps_its_own_spare_copies() {
        let arm = Platform { os: "linux".into(), architecture: "arm64".into() };
        let both = json!([Platform::default(), arm]);
        for (platforms, digest, user, expected) in [
            (&both, Some("a@b"), "h3", "h1 h2 h4"),
            (&both, Some("a@b"), "h1", "h2"),
            (&both, None, "h1", "h2 h3 h4"),
            (&json!([arm]), None, "h3", "h4"),
        ] {
            let mut fleet = Fleet::new(4);
            for host in fleet.state.hosts.values_mut().skip(2) {
                host.platform = arm.clone();
            }
            let image =
                json!({"id": "a", "source": "h1", "platforms": platforms, "digest": digest});
            fleet.up(&json!({"s": {"image": image, "placement": {"constraints": on(user)}}}));
            let all = needs(&fleet.state).into_values().flat_map(|need| need.candidates);
            assert_eq!(
                all.map(|(host, _)| host).collect::<Vec<_>>().join(" "),
                expected,
                "{image}"
            );
        }
    }
}
