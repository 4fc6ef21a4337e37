//! The catalog workload. Clients register and deregister instances, change their health, and look
//! them up at every consistency level.

use crate::history::{Action, Instance, Level};

use super::driver::Driver;

/// The number of services.
const SERVICES: u64 = 6;
/// The number of nodes on which instances are registered.
const NODES: u64 = 4;
/// The number of instances per service. All of them must fit into one DNS response.
const INSTANCES: u64 = 3;

/// The API used for lookups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    Http,
    Dns,
}

pub(super) async fn step(api: Api, driver: &mut Driver) {
    let (roll, service, instance) =
        (driver.below(100), service(driver.below(SERVICES)), driver.below(INSTANCES));
    let action = match roll {
        0..30 => register(driver, service, instance),
        30..40 => Some(Action::Deregister {
            node: node(&service, instance),
            id: id(&service, instance),
            service,
        }),
        40..90 if api == Api::Dns => Some(Action::Resolve { service }),
        _ => {
            let level = [driver.level(), Level::Strong, Level::Stale];
            let level =
                level[if driver.chance(50) { 0 } else { 1 + usize::from(driver.chance(50)) }];
            Some(Action::Lookup { service, level })
        }
    };
    match action {
        Some(action) => drop(driver.try_act(action).await),
        // All ports have been used.
        None => tokio::task::yield_now().await,
    }
}

fn register(driver: &mut Driver, service: String, instance: u64) -> Option<Action> {
    let port = driver.state.next_port()?;
    // DNS returns only passing instances, so a lookup may omit the ones that fail their check.
    let passing = driver.chance(80);
    let (node, id) = (node(&service, instance), id(&service, instance));
    Some(Action::Register { service, instance: Instance { node, id, port, passing } })
}

/// Returns the final reads, which cover every service.
pub(super) fn final_reads(api: Api) -> Vec<Action> {
    let lookups = (0..SERVICES).flat_map(|number| {
        let over_dns = Action::Resolve { service: service(number) };
        let over_http = [Level::Strong, Level::Stale]
            .map(|level| Action::Lookup { service: service(number), level });
        over_http.into_iter().chain((api == Api::Dns).then_some(over_dns))
    });
    lookups.collect()
}

fn service(number: u64) -> String {
    format!("svc{number}")
}

/// Returns an instance's node. It never changes, because an id is only unique on its node.
fn node(service: &str, instance: u64) -> String {
    let sum = service.bytes().map(u64::from).sum::<u64>() + instance;
    format!("ext{}", sum % NODES)
}

fn id(service: &str, instance: u64) -> String {
    format!("{service}-{instance}")
}
