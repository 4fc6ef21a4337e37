//! Makes sure that the fleet knows the containers of Docker Compose before a project's first deployment.
//!
//! A host reports them a moment after they change, and a script runs `docker compose up` or `down` right before
//! our `up`. With an outdated report, `up` would ask to take over containers that are gone, or it would start
//! the project beside its running containers, without their volumes. So the Engines are asked too. The planner
//! reads the same reports, and therefore their answers can't simply replace the reports here.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use bollard::models::ContainerSummary;
use bollard::query_parameters::ListContainersOptions;
use engines::Engines;
use fleet_types::api::{FleetView, HostView};
use fleet_types::labels;
use futures::stream::{self, StreamExt as _};
use tokio::time::{Instant, sleep, timeout};

use crate::error::DeployError;

/// How long an Engine may take to list the containers.
const LIST_MAX: Duration = Duration::from_secs(5);
/// Maximum number of Engines that are asked at the same time.
const LISTS_MAX: usize = 32;
/// How long a host may take to report a change, and the pause between two comparisons.
const REPORT_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(100);

/// The service of each container, by the container's name.
type Containers = BTreeMap<String, String>;

/// Renews `fleet` with `reread` until the reports of `project` agree with the Engines.
///
/// # Errors
///
/// Those of `reread`, and [`DeployError::FormerHostLate`].
pub(crate) async fn wait_for_reports(
    fleet: &mut FleetView,
    project: &str,
    engines: &dyn Engines,
    reread: impl AsyncFn() -> Result<FleetView>,
) -> Result<()> {
    // A token for single projects takes nothing over.
    if fleet.is_confined {
        return Ok(());
    }

    // Any host may have got the containers a moment ago, so all are asked once.
    let deadline = Instant::now() + REPORT_MAX;
    let mut asked: Vec<_> = fleet.hosts.keys().cloned().collect();
    loop {
        asked = outdated_hosts(fleet, asked, project, engines).await;
        let Some(host) = asked.first() else { return Ok(()) };
        if Instant::now() >= deadline {
            let project = project.to_owned();
            return Err(DeployError::FormerHostLate { project, host: host.clone() }.into());
        }

        sleep(PAUSE).await;
        *fleet = reread().await?;
    }
}

/// Returns those of `hosts` whose Engines have other containers of the project than they have reported.
///
/// If an Engine doesn't answer, the report of its host counts.
async fn outdated_hosts(
    fleet: &FleetView,
    hosts: Vec<String>,
    project: &str,
    engines: &dyn Engines,
) -> Vec<String> {
    let comparisons = stream::iter(hosts).map(async |name| {
        let view = fleet.hosts.get(&name)?;
        if !view.is_up || view.host.is_away || view.host.problem.is_some() {
            return None;
        }

        let listed = timeout(LIST_MAX, Box::pin(list(engines, &name, project))).await.ok()??;
        let reported = view.host.foreign_projects.get(project).cloned().unwrap_or_default();
        (of_docker_compose(listed, view) != reported).then_some(name)
    });
    let outdated: Vec<_> = comparisons.buffer_unordered(LISTS_MAX).collect().await;
    outdated.into_iter().flatten().collect()
}

async fn list(engines: &dyn Engines, host: &str, project: &str) -> Option<Vec<ContainerSummary>> {
    let label = format!("{}={project}", labels::COMPOSE_PROJECT);
    let filters = Some([("label".to_owned(), vec![label])].into());
    let options = ListContainersOptions { all: true, filters, ..Default::default() };
    engines.connect(host).await.ok()?.list_containers(Some(options)).await.ok()
}

/// Leaves out the fleet's own containers, as the host does in its report.
fn of_docker_compose(listed: Vec<ContainerSummary>, view: &HostView) -> Containers {
    let mut containers = Containers::new();
    for container in listed {
        let all = container.labels.unwrap_or_default();
        if all.get(labels::NODE) == Some(&view.host.id) {
            continue;
        }
        if let Some((_, service)) = labels::compose_service(&all) {
            let name = labels::own_name(container.names.as_deref().unwrap_or_default());
            containers.insert(name.to_owned(), service.to_owned());
        }
    }
    containers
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use base::lifecycle::Tasks;
    use futures::future::BoxFuture;
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_engine;

    /// Only the Engine of this host answers, with these containers.
    struct OneEngine(&'static str, Value, Tasks);

    impl Engines for OneEngine {
        fn connect<'a>(
            &'a self,
            host: &'a str,
        ) -> BoxFuture<'a, Result<bollard::Docker, bollard::errors::Error>> {
            let answers = host == self.0;
            let containers = self.1.clone();
            fake_engine::connect(&self.2, move |path| {
                let is_list = path.ends_with("/containers/json");
                let body = if is_list { containers.clone() } else { json!({"ApiVersion": "1.45"}) };
                answers.then_some(body)
            })
        }
    }

    fn container(name: &str, one_off: &str, node: &str) -> Value {
        json!({"Names": ["/web/link", format!("/{name}")], "Labels": {
            labels::COMPOSE_PROJECT: "shop", labels::COMPOSE_SERVICE: "db",
            labels::COMPOSE_ONE_OFF: one_off, labels::NODE: node}})
    }

    /// A fleet whose server is `h1`, and in which `host` reports these containers.
    fn fleet(host: &str, names: &[&str]) -> FleetView {
        let mut fleet = FleetView { server: "h1".to_owned(), ..FleetView::default() };
        for name in ["h1", "h2"] {
            let mut view = HostView { is_up: true, ..HostView::default() };
            view.host.id = format!("id-{name}");
            if name == host && !names.is_empty() {
                let containers = names.iter().map(|name| ((*name).to_owned(), "db".to_owned()));
                view.host.foreign_projects.insert("shop".to_owned(), containers.collect());
            }
            fleet.hosts.insert(name.to_owned(), view);
        }
        fleet
    }

    /// The report changes from `before` to `after` at its third reading. Returns the number of readings.
    async fn readings(engine: &OneEngine, before: FleetView, after: &FleetView) -> Result<u32> {
        let count = Cell::new(0);
        let reread = async || {
            count.set(count.get() + 1);
            Ok(if count.get() < 3 { before.clone() } else { after.clone() })
        };
        let mut fleet = before.clone();
        wait_for_reports(&mut fleet, "shop", engine, reread).await?;
        assert_eq!(&fleet, after);
        Ok(count.get())
    }

    #[tokio::test(start_paused = true)]
    async fn a_deployment_waits_until_a_host_has_reported_what_docker_compose_has_done() {
        let running = json!([container("shop-db-1", "False", "")]);
        for (what, host, listed, before, after) in [
            ("down", "h2", json!([]), &["shop-db-1"][..], &[][..]),
            ("up", "h1", running.clone(), &[], &["shop-db-1"]),
            ("up on a host that is no server", "h2", running.clone(), &[], &["shop-db-1"]),
            ("rename", "h2", running, &["shop_db_1"], &["shop-db-1"]),
        ] {
            let engine = OneEngine(host, listed, Tasks::new());
            let count = readings(&engine, fleet(host, before), &fleet(host, after)).await;
            assert_eq!(count.unwrap(), 3, "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn own_containers_one_offs_and_silent_engines_cause_no_wait() {
        let listed =
            json!([container("shop-db-1", "False", "id-h1"), container("shop-db-run", "True", "")]);
        let engine = OneEngine("h1", listed, Tasks::new());
        let reported = fleet("h2", &["shop-db-1"]);
        assert_eq!(readings(&engine, reported.clone(), &reported).await.unwrap(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_that_stays_outdated_stops_the_deployment() {
        let engine = OneEngine("h1", json!([container("shop-db-1", "False", "")]), Tasks::new());
        let error = readings(&engine, fleet("h1", &[]), &fleet("h1", &[])).await.unwrap_err();
        let expected =
            DeployError::FormerHostLate { project: "shop".to_owned(), host: "h1".to_owned() };
        assert_eq!(error.downcast_ref(), Some(&expected));
    }
}
