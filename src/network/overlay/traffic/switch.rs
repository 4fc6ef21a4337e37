//! Turns the encryption of a running cluster on or off, one stage at a time.
//!
//! The hosts first send each other probes the new way. If a probe doesn't arrive, the switch reports the cause and returns to the
//! previous setting. When encryption is being turned off, connections wait during that test. Encryption can't be turned off while a
//! host needs WireGuard to reach the others. Restoring a snapshot doesn't change the setting of a running cluster.

use base::model::Feature;
pub use netspec::TrafficSwitch;

use super::problems::{Reports, explain};
use super::records::{Access, Report, Setting, Stage};
use crate::directory::{Directory, Result, refused};
use crate::records::ONLY;

impl Directory {
    /// Whether hosts send and accept only encrypted packets.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn accepts_only_encrypted(&self) -> Result<bool> {
        Ok(self
            .traffic_setting()
            .get(ONLY)
            .await?
            .is_some_and(|stored| stored.value.stage == Stage::On))
    }

    /// Whether the encryption was ever turned on or declined.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn has_traffic_setting(&self) -> Result<bool> {
        Ok(self.traffic_setting().get(ONLY).await?.is_some())
    }

    /// Whether hosts take part in networks, and nobody has chosen whether they encrypt.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn awaits_traffic_setting(&self) -> Result<bool> {
        Ok(!self.has_traffic_setting().await? && !self.hosts().await?.is_empty())
    }

    /// Gives a new cluster its setting. Without networks, there are no connections that need the stages in between.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn begin_traffic(&self, is_encrypted: bool) -> Result<()> {
        if self.has_traffic_setting().await? || !self.networks().await?.is_empty() {
            return Ok(());
        }

        let stage = if is_encrypted { Stage::On } else { Stage::Off };
        let first = self.traffic_setting().save(ONLY, None, &Setting { stage });
        self.transact(vec![first]).await.map(drop)
    }

    /// Takes the choice back if the encryption is off. Otherwise a switch that has failed would count as declined.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn forget_traffic_setting(&self) -> Result<()> {
        let setting = self.traffic_setting();
        if let Some(off) = setting.get(ONLY).await?.filter(|it| it.value.stage == Stage::Off) {
            self.transact(vec![setting.remove_unchanged(ONLY, &off)]).await?;
        }
        Ok(())
    }

    /// Goes one stage towards on or off, if all hosts are ready. Call it until it is done, with pauses in which
    /// hosts without a lease can take one.
    ///
    /// # Errors
    ///
    /// If a server is too old, or if the store can't be reached.
    pub async fn switch_traffic(&self, to_on: bool) -> Result<TrafficSwitch> {
        if !self.client().supports(Feature::Hardening) {
            return Err(refused("a server runs an older version; upgrade it"));
        }
        let setting = self.traffic_setting();
        let stored = setting.get(ONLY).await?;
        let present = stored.as_ref().map_or(Stage::Off, |stored| stored.value.stage);
        let reports = self.reports().await?;
        let dependent = reports.iter().find(|(_, report)| report.access <= Access::Ipv6Only);
        if let Some((host, _)) =
            dependent.filter(|_| !to_on && present == Stage::On && reports.len() > 1)
        {
            return Err(refused(format!(
                "{host} needs WireGuard, because it has only IPv6 or can only connect outwards"
            )));
        }
        let (stage, switch) = plan(present, to_on, &reports);
        if stage != present || stored.is_none() {
            let mut operations = vec![setting.save(ONLY, stored.as_ref(), &Setting { stage })];
            if present == Stage::Off && to_on {
                operations.push(self.traffic_reports().clear()); // those of an earlier switch
            }
            if self.transact(operations).await? {
                tracing::info!(?stage, "switching the encryption between hosts");
            }
        }
        Ok(switch)
    }
}

/// Returns the stage that follows `stage`, which is the same one while hosts are not ready.
fn plan(stage: Stage, to_on: bool, reports: &Reports) -> (Stage, TrafficSwitch) {
    let is_ready = |report: &Report| match stage {
        Stage::Off => true,
        _ if !to_on => report.stage <= stage,
        Stage::Accepting if report.heard + 1 < reports.len() => false,
        _ => report.stage == stage && report.failure.is_none(),
    };
    let waiting = reports.iter().filter(|(_, report)| !is_ready(report));
    let waits_for: Vec<_> = waiting.map(|(name, _)| name.clone()).collect();
    let next = match (stage, to_on) {
        _ if !waits_for.is_empty() => stage,
        (Stage::Off | Stage::Accepting, false) => Stage::Off,
        (Stage::Off, true) | (Stage::Sending, false) => Stage::Accepting,
        (Stage::Accepting, true) | (Stage::On, false) => Stage::Sending,
        (Stage::Sending | Stage::On, true) => Stage::On,
    };
    // What a host has reported without encryption says nothing about the switch.
    let mut switching = reports.clone();
    switching.retain(|_, report| to_on && stage != Stage::Off && report.stage != Stage::Off);
    let problems = explain(&switching);
    let is_done = next == stage && waits_for.is_empty() && problems.is_empty();
    (next, TrafficSwitch { is_done, is_encrypted: next >= Stage::Sending, waits_for, problems })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Stage::{Accepting, Off, On, Sending};
    use super::*;

    #[test]
    fn the_next_stage_waits_until_every_host_can_work_with_it() {
        for (stage, to_on, other, expected) in [
            (Off, true, json!({}), (Accepting, false)),
            (Accepting, true, json!({}), (Accepting, false)),
            (Accepting, true, json!({"stage": "accepting"}), (Accepting, false)),
            (Accepting, true, json!({"stage": "accepting", "heard": 1}), (Sending, false)),
            (Sending, true, json!({"stage": "accepting", "heard": 1}), (Sending, false)),
            (
                Sending,
                true,
                json!({"stage": "sending", "failure": "port_in_use"}),
                (Sending, false),
            ),
            (Sending, true, json!({"stage": "sending"}), (On, false)),
            (On, true, json!({"stage": "on", "lost": {"a": "long"}}), (On, false)),
            (On, true, json!({"stage": "on"}), (On, true)),
            (On, false, json!({"stage": "on", "failure": "no_wireguard"}), (Sending, false)),
            (Sending, false, json!({"stage": "on"}), (Sending, false)),
            (Sending, false, json!({}), (Accepting, false)),
            (Accepting, false, json!({"stage": "sending"}), (Accepting, false)),
            (Accepting, false, json!({"stage": "accepting"}), (Off, false)),
            (Off, false, json!({"stage": "accepting"}), (Off, true)),
        ] {
            let reports = json!({"a": {"stage": stage, "heard": 1}, "b": other});
            let (next, switch) = plan(stage, to_on, &serde_json::from_value(reports).unwrap());
            assert_eq!((next, switch.is_done), expected, "{stage:?}, {to_on}, {other}");
        }
    }
}
