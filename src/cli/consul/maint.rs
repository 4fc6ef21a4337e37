//! `maint`: starts and ends the maintenance mode of a node or of one of its services.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use cli_base::answer::Answer;
use cli_base::console::{Console, DONE};
use cli_base::listing::{Listing, print_json};
use cli_base::path::ApiPath;
use cli_base::target::Target;
use serde::{Deserialize, Serialize};

/// The id of the check that is critical while the node is in maintenance mode.
const NODE_CHECK: &str = "_node_maintenance";

/// The id of the check for a service in maintenance mode begins with this text.
const SERVICE_CHECK: &str = "_service_maintenance:";

/// Turns maintenance mode on or off.
///
/// A node or a service in maintenance mode receives no traffic.
///
/// Without --enable and --disable, shows what is in maintenance mode.
#[derive(Debug, clap::Args)]
pub(super) struct Maint {
    #[command(flatten)]
    target: Target,
    /// End maintenance mode.
    #[arg(long)]
    disable: bool,
    /// Start maintenance mode.
    #[arg(long)]
    enable: bool,
    /// Reason for the maintenance, shown with the check.
    #[arg(long, value_name = "text", default_value = "")]
    reason: String,
    /// Only for the service with this id; by default for the whole node.
    #[arg(long, value_name = "id")]
    service: Option<String>,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// A check as the HTTP API returns it.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    #[serde(rename = "CheckID")]
    id: String,
    #[serde(default)]
    node: String,
    #[serde(default)]
    notes: String,
    #[serde(rename = "ServiceID", default)]
    service_id: String,
    #[serde(default)]
    service_name: String,
}

impl Maint {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        // Without this check, "maint --enable web" would put the whole node into maintenance mode.
        if let Some(extra) = self.args.first() {
            return console.fail(format_args!(
                "Unexpected argument {extra:?}; nothing was changed. For one service, use \
                 --service={extra}"
            ));
        }
        if self.enable && self.disable {
            return console.fail("Only one of -enable or -disable may be provided");
        }
        if !self.reason.is_empty() && !self.enable {
            return console.fail("Reason may only be provided with -enable");
        }
        if self.service.is_some() && !self.enable && !self.disable {
            return console.fail("Service requires either -enable or -disable");
        }
        // If $ID is empty, "--service=$ID" selects the whole node in Consul's command line.
        if self.service.as_deref() == Some("") {
            return console.fail(
                "Service id is empty; nothing was changed. For the whole node, leave --service out",
            );
        }
        if self.listing.is_json() && (self.enable || self.disable) {
            return console
                .fail("--format json is only for the list, without --enable and --disable");
        }
        if self.enable || self.disable {
            self.switch(console).await
        } else {
            self.show(console).await
        }
    }

    async fn switch(&self, console: &mut Console<'_>) -> Result<u8> {
        let (path, what) = match &self.service {
            None => (ApiPath::from("agent/maintenance"), "node"),
            Some(id) => (ApiPath::named("agent/service/maintenance/", id), "service"),
        };
        let enable = if self.enable { "true" } else { "false" };
        let mut query = vec![("enable", enable)];
        if !self.reason.is_empty() {
            query.push(("reason", self.reason.as_str()));
        }
        let doing = if self.enable { "enabling" } else { "disabling" };
        let put = self.target.open()?.put(path, &query, Vec::new()).await;
        put.and_then(Answer::expect_done)
            .with_context(|| format!("Error {doing} {what} maintenance"))?;
        let now = if self.enable { "enabled" } else { "disabled" };
        match &self.service {
            None => console.print(format_args!("Node maintenance is now {now}"))?,
            Some(id) => {
                console.print(format_args!("Service maintenance is now {now} for \"{id}\""))?;
            }
        }
        Ok(DONE)
    }

    async fn show(&self, console: &mut Console<'_>) -> Result<u8> {
        let checks =
            self.target.open()?.get_json::<BTreeMap<String, Check>>("agent/checks", &[]).await;
        let mut checks: Vec<_> = checks.context("Error getting checks")?.into_values().collect();
        checks.retain(|check| check.id == NODE_CHECK || check.id.starts_with(SERVICE_CHECK));
        if self.listing.is_json() {
            return print_json(&checks, console).map(|()| DONE);
        }

        for check in checks {
            if check.id == NODE_CHECK {
                console.print(format_args!(
                    "Node:\n  Name:   {}\n  Reason: {}\n",
                    check.node, check.notes
                ))?;
            } else {
                let Check { service_id, service_name, notes, .. } = check;
                console.print(format_args!(
                    "Service:\n  ID:     {service_id}\n  Name:   {service_name}\n  \
                     Reason: {notes}\n"
                ))?;
            }
        }
        Ok(DONE)
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn maintenance_is_changed_and_shown() {
        let line = ["maint", "-enable", "-reason=x y"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, "")]);
        assert_eq!((code, out.as_str()), (0, "Node maintenance is now enabled\n"));
        assert_eq!(requests, ["PUT /v1/agent/maintenance?enable=true&reason=x%20y"]);
        let line = ["maint", "-disable", "-service=w"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, "")]);
        assert_eq!((code, out.as_str()), (0, "Service maintenance is now disabled for \"w\"\n"));
        assert_eq!(requests, ["PUT /v1/agent/service/maintenance/w?enable=false"]);
        let body = r#"{"_node_maintenance":{"CheckID":"_node_maintenance","Node":"n","Notes":"r"},
            "x":{"CheckID":"x"}}"#;
        let (code, out, _, _) = COMMANDS.run_with(&["maint"], &[(200, body)]);
        assert_eq!((code, out.as_str()), (0, "Node:\n  Name:   n\n  Reason: r\n\n"));
        for line in [&["maint", "-enable", "web"][..], &["maint", "-enable", "-service="]] {
            let (code, _, err, requests) = COMMANDS.run_with(line, &[]);
            assert!(
                code == 1 && requests.is_empty() && err.contains("nothing was changed"),
                "{err}"
            );
        }
        let (code, _, err, _) = COMMANDS.run_with(&["maint", "-disable", "-enable"], &[]);
        assert_eq!((code, err.as_str()), (1, "Only one of -enable or -disable may be provided\n"));
    }
}
