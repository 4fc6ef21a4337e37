//! `compose volumes`.

use std::collections::BTreeMap;

use anyhow::Result;
use bollard::models::Volume;
use bollard::query_parameters::ListVolumesOptions;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use engines::Engines as _;
use fleet_types::labels::COMPOSE_PROJECT;
use serde_json::{Value, json};

use super::containers::engine_error;
use super::engine_calls::Named;
use super::format::{Format, add_labels};
use super::invocation::Invocation;

/// Lists the project's named volumes.
///
/// It lists those that the project has created, each with its host.
#[derive(Debug, clap::Args)]
pub(super) struct Volumes {
    /// table, json for an object on each line, or a template such as {{.Name}}.
    #[arg(long, value_name = "format", default_value = "table", value_parser = Format::parse)]
    format: Format,
    /// Print only the names.
    #[arg(short, long)]
    quiet: bool,
    /// List only the volumes of these services.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Volumes {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let named = Named::in_files(invocation, &self.services).await?;
        let mut volumes = find(&named).await?;
        let users =
            || self.services.iter().filter_map(|name| named.view.project.services.get(name));
        volumes.retain(|(name, _), _| {
            self.services.is_empty() || users().any(|user| user.uses_volume(name))
        });
        let lines = if self.quiet {
            let mut names: Vec<_> = volumes.keys().map(|(name, _)| shown(name)).collect();
            names.dedup();
            names
        } else if self.format != Format::Table {
            let rows: Vec<_> =
                volumes.iter().map(|((_, host), volume)| as_json(host, volume)).collect();
            self.format.lines(&rows, &as_json("", &Volume::default()))?
        } else {
            let mut rows = vec![row(["DRIVER", "VOLUME NAME", "HOST"])];
            let cells = volumes.iter().map(|((name, host), volume)| [&volume.driver, name, host]);
            rows.extend(cells.map(|cells| cells.map(|cell| shown(cell)).to_vec()));
            vec![table(&rows)]
        };
        lines.iter().try_for_each(|line| console.print(line)).map(|()| DONE)
    }
}

/// The volumes by their names and hosts. Of those on a host that is down, only the names are known.
async fn find(Named { fleet, view, .. }: &Named) -> Result<BTreeMap<(String, String), Volume>> {
    let mut all = BTreeMap::new();
    for (host, record) in fleet.hosts().await?.hosts {
        let reported = record.host.volumes.iter().filter(|(_, of)| of.as_ref() == Some(&view.name));
        let unknown = |name: &String| Volume {
            name: name.clone(),
            driver: "-".to_owned(),
            ..Volume::default()
        };
        let mut volumes: Vec<_> = reported.map(|(name, _)| unknown(name)).collect();
        if record.is_up && !volumes.is_empty() {
            let label = vec![format!("{COMPOSE_PROJECT}={}", view.name)];
            let options =
                ListVolumesOptions { filters: Some([("label".to_owned(), label)].into()) };
            let listed = async { fleet.connect(&host).await?.list_volumes(Some(options)).await };
            volumes = Box::pin(listed).await.map_err(engine_error)?.volumes.unwrap_or_default();
        }
        all.extend(volumes.into_iter().map(|volume| ((volume.name.clone(), host.clone()), volume)));
    }
    Ok(all)
}

fn as_json(host: &str, volume: &Volume) -> Value {
    // An Engine has these only for Swarm's volumes, and for `docker system df`.
    let unknown = "N/A";
    let mut row = json!({
        "Availability": unknown,
        "Driver": volume.driver,
        "Group": unknown,
        "Labels": "",
        "Links": unknown,
        "Mountpoint": volume.mountpoint,
        "Name": volume.name,
        "Scope": volume.scope,
        "Size": unknown,
        "Status": unknown,
        "Host": host,
    });
    add_labels(&mut row, &volume.labels);
    row
}
