//! What the loss of a host would do to a project with a standby. `effects` has the rest of the forecast.

use fleet_types::State;
use fleet_types::standby::{Machine, Manual, Standby, report_with_snapshot, why_manual};
use fleet_types::what_if::{Effect, Harm, Target};

use crate::remedy::Remedy;

/// What follows the loss of an active host whose standby host has a snapshot.
pub(crate) struct Takeover {
    to: Machine,
    kind: Kind,
}

enum Kind {
    Automatic { after_ms: u64, max_loss_ms: u64 },
    ByCommand(Manual, Option<Remedy>),
    Unfit(String),
    NoQuorum,
}

impl Takeover {
    /// `None` if `host` is not the active host, or if no other host has the data.
    pub(crate) fn of(state: &State, project: &str, host: &str, has_quorum: bool) -> Option<Self> {
        let record = state.standby(project).filter(|record| record.active.name == host)?;
        let to = record.standby.clone()?;
        let report = report_with_snapshot(state, project, &to)?;

        let kind = if !has_quorum {
            Kind::NoQuorum
        } else if let Some(why) = record.misfit.clone() {
            Kind::Unfit(why)
        } else if let Some(why) = why_manual(state, project, &to, report) {
            let remedy = (why == Manual::NoMaxLoss).then(|| Remedy::max_loss(&record.rule));
            Kind::ByCommand(why, remedy)
        } else {
            Kind::Automatic {
                after_ms: record.rule.after_ms,
                max_loss_ms: record.rule.max_loss_ms?,
            }
        };
        Some(Self { to, kind })
    }

    /// Gives a dry run the records after an automatic failover, so that the other services find their dependencies.
    pub(crate) fn assume_done(&self, state: &mut State, project: &str) {
        let (Kind::Automatic { .. }, Some(record), Some(stored)) =
            (&self.kind, state.standbys.get_mut(project), state.projects.get_mut(project))
        else {
            return;
        };

        record.active = self.to.clone();
        record.standby = None;
        record.switch = None;
        record.settled = 0;
        stored.home.clone_from(&self.to.name);
        stored.home_id = Some(self.to.id.clone());
        for (_, volume) in state.volumes.iter_mut().filter(|(name, _)| record.has_volume(name)) {
            volume.host.clone_from(&self.to.name);
            volume.id.clone_from(&self.to.id);
        }
    }

    /// The effect on a service that follows the data.
    pub(crate) fn of_service(&self, project: &str, service: &str, host: &str) -> Effect {
        let to = &self.to.name;
        let (harm, text, remedy) = match &self.kind {
            Kind::Automatic { after_ms, .. } => {
                let seconds = after_ms / 1000;
                (Harm::Pauses, format!("it fails over to {to}, after {seconds} s"), None)
            }
            Kind::ByCommand(why, remedy) => (
                Harm::Stops,
                format!("\"portolan compose -p {project} failover\" starts it on {to}: {why}"),
                remedy.as_ref(),
            ),
            Kind::Unfit(why) => {
                (Harm::Stops, format!("{host} is back: {to} can't take over: {why}"), None)
            }
            Kind::NoQuorum => {
                (Harm::Stops, format!("{host} is back: a failover needs a quorum"), None)
            }
        };

        let name = format!("{project}/{service}");
        let text = format!("{name} is down until {text}");
        Effect { harm, target: Target::Service, name, text, remedy: remedy.map(Remedy::to_string) }
    }

    /// The writes that the standby would lack.
    pub(crate) fn of_data(&self, state: &State, project: &str, host: &str) -> Effect {
        let to = &self.to.name;
        let lag = state.lags.get(host).and_then(|lags| lags.get(project)?.behind_ms);
        let what = match (&self.kind, lag) {
            (Kind::Automatic { max_loss_ms, .. }, _) => {
                format!("at most the last {} s of writes", max_loss_ms.div_ceil(1000))
            }
            (_, Some(millis)) => format!("about the last {} s of writes", millis.div_ceil(1000)),
            (_, None) => "the writes since the last snapshot".to_owned(),
        };

        Effect {
            harm: Harm::Loses,
            target: Target::Data,
            name: project.to_owned(),
            text: format!("{project} loses {what}; its standby on {to} has the rest"),
            remedy: None,
        }
    }
}

/// The effects on the projects whose snapshots this host receives.
pub(crate) fn of_receiver(state: &State, host: &str, has_quorum: bool) -> Vec<Effect> {
    let mut effects = Vec::new();
    for (project, record) in &state.standbys {
        let receiver = record.standby.as_ref().or(record.candidate.as_ref());
        if receiver.is_some_and(|receiver| receiver.name == host) {
            effects.push(without_receiver(project, record, host, has_quorum));
        }
    }
    effects
}

fn without_receiver(project: &str, record: &Standby, host: &str, has_quorum: bool) -> Effect {
    let (harm, target, text) = if has_quorum {
        let text = "has no standby until another host that fits has received its data";
        (Harm::Weakens, Target::Data, text.to_owned())
    } else if record.rule.max_loss_ms.is_none() {
        (Harm::Weakens, Target::Data, format!("has no standby until {host} is back"))
    } else {
        let active = &record.active.name;
        let text = format!(
            "is down until {host} is back: with max_loss, {active} stops it when it reaches neither a quorum nor \
             its standby host"
        );
        (Harm::Stops, Target::Service, text)
    };
    let text = format!("{project} {text}");
    Effect { harm, target, name: project.to_owned(), text, remedy: None }
}
