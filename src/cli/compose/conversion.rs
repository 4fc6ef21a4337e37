//! `up --convert`: takes the data along when a volume gains or loses `x-per-copy`. The fleet converts for `x-standby` by itself.
//!
//! The order of the steps makes each interruption harmless. The services are removed first, so nothing can start on
//! the former volumes. From then on, `up` accepts only the form that has the data.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use cli_base::console::Console;
use cli_fleet::volume::{convert, describe_conversion};
use deploy::FleetSnapshot;
use fleet_types::api::{Change, Manner};
use fleet_types::volumes::ConversionPlan;

use super::removal::Steps;

/// The conversions of one `up`. The server and the hosts have agreed to all of them, and to the deployment after them.
#[derive(Default)]
pub(super) struct Conversions(Vec<ConversionPlan>);

impl Conversions {
    /// Checks and shows what would happen. Nothing changes yet.
    pub(super) async fn plan(
        steps: &Steps<'_>,
        snapshot: &FleetSnapshot,
        change: &mut Change,
        console: &mut Console<'_>,
    ) -> Result<Self> {
        let Change::Up(deployment) = change else { return Ok(Self::default()) };
        let has_standby = deployment.standby.is_some() || snapshot.active_host.is_some();
        if snapshot.hosts.is_confined && has_standby {
            // The server decides whether this token may convert the standby's data.
            return Ok(Self::default());
        } else if snapshot.hosts.is_confined {
            bail!("--convert needs an administrator, as the commands for volumes do");
        } else if deployment.take_over.is_some() {
            bail!("A take-over keeps all volumes. Run it with the former file, and convert then");
        }
        deployment.converts = true;

        let manner = Manner { is_dry_run: true, timeout: None };
        let accepted = steps.fleet.change(steps.project, change, manner).await?;
        let plans = accepted.unwrap_or_default().conversions;
        for plan in &plans {
            let sentence =
                describe_conversion(&steps.invocation.bound_target()?, &plan.transfer).await?;
            steps.invocation.report("Conversion:", &sentence, console)?;
        }
        Ok(Self(plans))
    }

    /// The services that the conversions remove.
    pub(super) fn services(&self) -> BTreeSet<String> {
        self.0.iter().flat_map(|plan| plan.services.clone()).collect()
    }

    /// Removes the services, and converts their volumes. `change` is the deployment that follows.
    pub(super) async fn run(
        self,
        steps: &Steps<'_>,
        change: &Change,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let Change::Up(deployment) = change else { return Ok(()) };
        for ConversionPlan { services, conversion, .. } in self.0 {
            let removed = steps.remove(&services - &deployment.removed_first, false, console).await;
            removed.context("The conversion does not go on, and its services may have stopped. Run the same command again")?;
            if !steps.invocation.dry_run {
                convert(&steps.invocation.bound_target()?, conversion, console).await?;
            }
        }
        Ok(())
    }
}
