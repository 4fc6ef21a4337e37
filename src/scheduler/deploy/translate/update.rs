//! `update_config` and `rollback_config`, and what keeps a copy from running beside its replacement.

use compose::{MountType, UpdateConfig};
use fleet_types::{OnFailure, Policy};

use super::draft::{Draft, Result};
use super::shared_volumes::ONLY_WRITER;

impl Draft<'_> {
    /// This needs the placement.
    pub(super) fn add_policies(&mut self) -> Result {
        let deploy = self.service.deploy.clone().unwrap_or_default();
        let starts_first = |config: &Option<UpdateConfig>| {
            config.as_ref().is_some_and(|config| config.order == "start-first")
        };
        let was_exclusive = self.why_exclusive().is_some() || self.record.why_exclusive().is_some();
        let is_for_updates = starts_first(&deploy.update_config);
        self.record.shares_storage =
            was_exclusive && (is_for_updates || starts_first(&deploy.rollback_config));
        self.record.exclusive = self.why_exclusive().map(str::to_owned);
        self.record.update = self.policy("deploy.update_config", deploy.update_config)?;
        self.record.rollback = self.policy("deploy.rollback_config", deploy.rollback_config)?;
        // A rollback follows the update, because it may find the old copy still running. The reverse doesn't hold.
        self.record.update.stops_first |= self.record.shares_storage && !is_for_updates;
        Ok(())
    }

    /// The reasons that the planner can't see in the service's record.
    fn why_exclusive(&self) -> Option<&'static str> {
        let service = self.service;
        let networks = || service.networks.values().flatten();
        let is_storage = |mount: &compose::Mount| {
            matches!(mount.r#type, MountType::Bind | MountType::Volume) && !mount.read_only
        };
        let reservations =
            service.deploy.as_ref().and_then(|deploy| deploy.resources.reservations.as_ref());
        let has_devices = !service.devices.is_empty()
            || !service.gpus.is_empty()
            || reservations.is_some_and(|reserved| !reserved.devices.is_empty());
        let has_address = !service.mac_address.is_empty()
            || networks().any(|network| {
                [&network.ipv4_address, &network.ipv6_address, &network.mac_address]
                    .iter()
                    .any(|address| !address.is_empty())
            });
        let mode = service.network_mode.as_str();
        let reasons = [
            (
                service.volumes.iter().any(is_storage) && !self.record.shares_storage
                    || !service.volumes_from.is_empty(),
                "it has storage",
            ),
            (has_devices, "it has devices"),
            (has_address, "it has a fixed address"),
            (mode == "host" || mode.contains(':'), "it shares the ports of another network"),
            (
                service.ports.iter().any(|port| port.published.contains('-')),
                "it publishes a range of ports",
            ),
        ];
        reasons.into_iter().find_map(|(holds, why)| holds.then_some(why))
    }

    fn policy(&mut self, key: &str, config: Option<UpdateConfig>) -> Result<Policy> {
        let Some(UpdateConfig {
            parallelism,
            delay,
            failure_action,
            monitor,
            max_failure_ratio,
            order,
        }) = config
        else {
            return Ok(Policy::default());
        };
        let bad = |field: &str, why: &str| {
            self.refuse(&format!("{key}.{field}"), &format!("{key}.{field} {why}"))
        };
        let on_failure = match (failure_action.as_str(), key.ends_with("update_config")) {
            ("", _) | ("rollback", true) => OnFailure::Rollback,
            ("pause", _) => OnFailure::Pause,
            ("continue", _) => OnFailure::Continue,
            (_, true) => return Err(bad("failure_action", "must be rollback, pause or continue")),
            (_, false) => return Err(bad("failure_action", "must be pause or continue")),
        };
        if !(0.0..=1.0).contains(&max_failure_ratio) {
            return Err(bad("max_failure_ratio", "must be a number from 0 to 1"));
        }
        let millis = |field, time: compose::Duration| {
            u64::try_from(time.0)
                .map(|nanos| nanos / 1_000_000)
                .map_err(|_negative| bad(field, "can't be negative"))
        };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it is from 0 to 1"
        )]
        let policy = Policy {
            parallelism: parallelism.map_or(1, |count| u32::try_from(count).unwrap_or(0)),
            delay_ms: millis("delay", delay)?,
            monitor_ms: Some(millis("monitor", monitor)?).filter(|time| *time > 0),
            on_failure,
            failures_a_million: (max_failure_ratio * 1e6).round() as u32,
            stops_first: order == "stop-first",
            starts_first: order == "start-first",
        };
        let has_ports = !self.record.placement.ports.is_empty();
        let only_writer = self.is_implied_singleton().then_some(ONLY_WRITER);
        let obstacle = self
            .record
            .why_exclusive()
            .or(only_writer)
            .or(has_ports.then_some("it publishes a fixed port"));
        if let Some(why) = obstacle.filter(|_| order == "start-first") {
            let what =
                format!("start-first has no effect: the old replica stops first, because {why}");
            self.warn(&format!("{key}.order"), &what);
        }
        Ok(policy)
    }
}
