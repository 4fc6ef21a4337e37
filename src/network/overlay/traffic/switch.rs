//! Turns the encryption of a running cluster on or off, one stage at a time.
//!
//! The hosts first send each other probes the new way. If a probe doesn't arrive, the switch reports the cause and returns to the
//! previous setting. When encryption is being turned off, connections wait during that test. Encryption can't be turned off while a
//! host needs WireGuard to reach the others. Restoring a snapshot doesn't change the setting of a running cluster.

use std::time::Duration;

use base::model::Feature;
use base::time;
pub use netspec::TrafficSwitch;
use tokio::time::sleep;

use super::problems::{Reports, explain};
use super::records::{Access, Report, Setting, Stage};
use crate::directory::{Directory, Result, refused};
use crate::records::ONLY;

/// How long all hosts may take for a switch that no command has asked for.
const SWITCH_MAX: Duration = Duration::from_mins(2);
/// The time between two stages, in which the packets of the earlier one arrive.
const STAGE_PAUSE: Duration = Duration::from_secs(1);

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

    /// Whether the encryption is on or was declined. A switch that has stopped half way is neither.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn has_traffic_setting(&self) -> Result<bool> {
        let stored = self.traffic_setting().get(ONLY).await?;
        Ok(stored.is_some_and(|stored| matches!(stored.value.stage, Stage::Off | Stage::On)))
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

    /// Turns the encryption on, and returns whether that has worked. If the hosts can't begin with it, they return to plain packets.
    ///
    /// # Errors
    ///
    /// If a server is too old, or if the store can't be reached.
    pub async fn try_encryption(&self) -> Result<bool> {
        let last = attempt(|to_on| self.switch_traffic(to_on)).await?;
        if last.is_done && !last.is_encrypted {
            self.forget_traffic_setting().await?;
        }
        Ok(last.is_done && last.is_encrypted)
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

/// Returns the last step of the way up, or of the way back.
async fn attempt<F: Future<Output = Result<TrafficSwitch>>>(
    step: impl Fn(bool) -> F,
) -> Result<TrafficSwitch> {
    let mut to_on = true;
    let mut until = time::now() + SWITCH_MAX;
    loop {
        let switch = step(to_on).await?;
        let has_failed = !switch.problems.is_empty() || time::now() > until;
        if switch.is_done || has_failed && (switch.is_encrypted || !to_on) {
            return Ok(switch);
        }
        if has_failed {
            (to_on, until) = (false, time::now() + SWITCH_MAX);
        }
        sleep(STAGE_PAUSE).await;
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

    #[tokio::test(start_paused = true)]
    async fn an_attempt_ends_encrypted_or_where_it_began() {
        for (other, expected) in [
            (json!({"heard": 1}), On),
            (json!({"heard": 0}), Off),
            (json!({"heard": 1, "failure": "no_wireguard"}), Off),
        ] {
            let stage = std::cell::Cell::new(Off);
            let last = attempt(|to_on| {
                let mut reports = json!({"a": {"stage": stage.get(), "heard": 1}, "b": other});
                reports["b"]["stage"] = json!(stage.get());
                let (next, switch) =
                    plan(stage.get(), to_on, &serde_json::from_value(reports).unwrap());
                stage.set(next);
                std::future::ready(Ok(switch))
            });
            assert_eq!((last.await.unwrap().is_done, stage.get()), (true, expected), "{other}");
        }
    }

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
