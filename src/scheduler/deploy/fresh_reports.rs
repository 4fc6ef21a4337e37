//! Makes sure that the fleet knows a project's containers and volumes before its first deployment.
//!
//! A host reports them a moment after they change, and a script runs `docker compose up`, `down -v` or `docker volume create` right
//! before our `up`. With an outdated report, `up` would ask to take over containers that are gone, tie a service to a volume that
//! is gone, or start the project without its data. So the Engines are asked too. The planner reads the same reports, and therefore
//! their answers can't simply replace the reports here.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use bollard::models::{ContainerSummary, Volume};
use bollard::query_parameters::{ListContainersOptions, ListVolumesOptions};
use compose::Project;
use engines::Engines;
use engines::files::is_hash;
use engines::volumes::is_unprunable;
use fleet_types::api::{FleetView, HostView};
use fleet_types::labels;
use futures::stream::{self, StreamExt as _};
use tokio::time::{Instant, sleep, timeout};

use crate::error::DeployError;

/// How long an Engine may take to list the containers and volumes.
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
/// Those of `reread`, and [`DeployError::ReportLate`].
pub(crate) async fn wait_for_reports(
    fleet: &mut FleetView,
    project: &Project,
    engines: &dyn Engines,
    reread: impl AsyncFn() -> Result<FleetView>,
) -> Result<()> {
    // A token for single projects takes nothing over.
    if fleet.is_confined {
        return Ok(());
    }

    // Any host may have changed a moment ago, so all are asked once.
    let deadline = Instant::now() + REPORT_MAX;
    let mut asked: Vec<_> = fleet.hosts.keys().cloned().collect();
    loop {
        asked = outdated_hosts(fleet, asked, project, engines).await;
        let Some(host) = asked.first() else { return Ok(()) };
        if Instant::now() >= deadline {
            let project = project.name.clone();
            return Err(DeployError::ReportLate { project, host: host.clone() }.into());
        }

        sleep(PAUSE).await;
        *fleet = reread().await?;
    }
}

/// Returns those of `hosts` whose Engines have other containers or volumes of the project than they have reported.
///
/// If an Engine doesn't answer, the report of its host counts.
async fn outdated_hosts(
    fleet: &FleetView,
    hosts: Vec<String>,
    project: &Project,
    engines: &dyn Engines,
) -> Vec<String> {
    let comparisons = stream::iter(hosts).map(async |name| {
        let view = fleet.hosts.get(&name)?;
        if !view.is_up || view.host.is_away || view.host.problem.is_some() {
            return None;
        }

        let lists = Box::pin(list(engines, &name, &project.name));
        let (containers, volumes) = timeout(LIST_MAX, lists).await.ok()??;
        let reported = view.host.foreign_projects.get(&project.name).cloned().unwrap_or_default();
        let is_fresh = of_docker_compose(containers, view) == reported
            && project.volumes.values().all(|volume| is_reported(&volume.name, &volumes, view));
        (!is_fresh).then_some(name)
    });
    let outdated: Vec<_> = comparisons.buffer_unordered(LISTS_MAX).collect().await;
    outdated.into_iter().flatten().collect()
}

async fn list(
    engines: &dyn Engines,
    host: &str,
    project: &str,
) -> Option<(Vec<ContainerSummary>, Vec<Volume>)> {
    let label = format!("{}={project}", labels::COMPOSE_PROJECT);
    let filters = Some([("label".to_owned(), vec![label])].into());
    let options = ListContainersOptions { all: true, filters, ..Default::default() };
    let docker = engines.connect(host).await.ok()?;
    let containers = docker.list_containers(Some(options)).await.ok()?;
    let volumes = docker.list_volumes(None::<ListVolumesOptions>).await.ok()?.volumes;
    Some((containers, volumes.unwrap_or_default()))
}

/// Whether a host's report and its Engine agree that a volume exists, or that it doesn't.
fn is_reported(name: &str, listed: &[Volume], view: &HostView) -> bool {
    let is_in_report = view.host.volumes.contains_key(name);
    let Some(found) = listed.iter().find(|volume| volume.name == name) else {
        return !is_in_report;
    };

    // The host leaves out a name like those of anonymous volumes, and a volume whose options lead into a closed pool. No event tells
    // it of a plugin's volume that another host has created.
    let is_plain = found.options.is_empty() || is_unprunable(&found.options);
    is_in_report || !is_plain || found.driver != "local" || is_hash(name)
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

    /// Only the Engine of this host answers, with these containers and volumes.
    struct OneEngine(&'static str, Value, Value, Tasks);

    impl Engines for OneEngine {
        fn connect<'a>(
            &'a self,
            host: &'a str,
        ) -> BoxFuture<'a, Result<bollard::Docker, bollard::errors::Error>> {
            let answers = host == self.0;
            let (containers, volumes) = (self.1.clone(), self.2.clone());
            fake_engine::connect(&self.3, move |path| {
                let body = match path.rsplit('/').next() {
                    Some("json") => containers.clone(),
                    Some("volumes") => json!({"Volumes": volumes}),
                    _ => json!({"ApiVersion": "1.45"}),
                };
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
        let data = compose::Volume { name: "shop_data".to_owned(), ..Default::default() };
        let volumes = [("data".to_owned(), data)].into();
        let project = Project { name: "shop".to_owned(), volumes, ..Project::default() };
        wait_for_reports(&mut fleet, &project, engine, reread).await?;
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
            let engine = OneEngine(host, listed, json!([]), Tasks::new());
            let count = readings(&engine, fleet(host, before), &fleet(host, after)).await;
            assert_eq!(count.unwrap(), 3, "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_deployment_waits_until_a_host_has_reported_the_volumes_of_the_project() {
        let volume = |name: &str, options: Value| json!([{"Name": name, "Driver": "local", "Mountpoint": "", "Labels": {}, "Scope": "local", "Options": options}]);
        let reporting = |is_reported: bool| {
            let mut fleet = fleet("h2", &[]);
            let volumes = &mut fleet.hosts.get_mut("h2").unwrap().host.volumes;
            volumes.extend(is_reported.then(|| ("shop_data".to_owned(), None)));
            fleet
        };

        let mut of_plugin = volume("shop_data", json!({}));
        of_plugin[0]["Driver"] = "plugin".into();

        for (what, listed, before, after, expected) in [
            ("of a plugin", of_plugin, false, false, 0),
            ("removed", json!([]), true, false, 3),
            ("created", volume("shop_data", json!({})), false, true, 3),
            ("restored", volume("shop_data", json!({"size": "0"})), false, true, 3),
            ("known", volume("shop_data", json!({})), true, true, 0),
            ("of another project", volume("blog_data", json!({})), false, false, 0),
            ("in a closed pool", volume("shop_data", json!({"o": "bind"})), false, false, 0),
        ] {
            let engine = OneEngine("h2", json!([]), listed, Tasks::new());
            let count = readings(&engine, reporting(before), &reporting(after)).await;
            assert_eq!(count.unwrap(), expected, "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn own_containers_one_offs_and_silent_engines_cause_no_wait() {
        let listed =
            json!([container("shop-db-1", "False", "id-h1"), container("shop-db-run", "True", "")]);
        let engine = OneEngine("h1", listed, json!([]), Tasks::new());
        let reported = fleet("h2", &["shop-db-1"]);
        assert_eq!(readings(&engine, reported.clone(), &reported).await.unwrap(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_that_stays_outdated_stops_the_deployment() {
        let engine =
            OneEngine("h1", json!([container("shop-db-1", "False", "")]), json!([]), Tasks::new());
        let error = readings(&engine, fleet("h1", &[]), &fleet("h1", &[])).await.unwrap_err();
        let expected =
            DeployError::ReportLate { project: "shop".to_owned(), host: "h1".to_owned() };
        assert_eq!(error.downcast_ref(), Some(&expected));
    }
}
