//! The words in which the command line and the web interface describe containers and versions.

use netspec::HostPort;

use crate::api::{ContainerView, ProjectView};
use crate::records::{Health, Phase, Role, RolloutStatus, Version, Wanted};

/// What has become of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Its update waits for the next command.
    Paused,
    /// Its update has failed.
    Failed,
    /// A later version has taken its place.
    Replaced,
    /// A later version has failed, and only some services have come back to this one.
    PartlyBack,
    /// Containers are being replaced for it.
    UnderWay,
    /// The project has it.
    Current,
}

impl Fate {
    /// The fate in a word or two.
    pub fn word(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::Failed => "failed",
            Self::Replaced => "replaced",
            Self::PartlyBack => "partly back",
            Self::UnderWay => "under way",
            Self::Current => "current",
        }
    }
}

impl ContainerView {
    /// Its role in a word, if its service has `x-primary`. The last report of a host that is down doesn't count.
    pub fn role(&self) -> Option<&'static str> {
        self.report.role.filter(|_| self.is_host_up).map(|role| match role {
            Role::Primary { .. } => "primary",
            Role::Replica => "replica",
        })
    }

    /// The state with the role, as in `healthy (primary)`.
    pub fn state_and_role(&self) -> String {
        self.role().map_or_else(|| self.state(), |role| format!("{} ({role})", self.state()))
    }

    /// The state of a container in a word or two.
    pub fn state(&self) -> String {
        let Self { instance, report, is_host_up, .. } = self;
        let is_done = report.order == instance.order;
        let word = match (instance.wanted, report.phase, report.health) {
            (Wanted::Keep, phase, _) if !phase.is_alive() => {
                return format!("exited ({})", instance.history.ended.unwrap_or(report.exit_code));
            }
            _ if !is_host_up => "host is down",
            _ if report.lacks_image => "getting the image",
            _ if report.error.is_some() => "failing",
            (Wanted::Remove | Wanted::Purge, ..) => "removing",
            (Wanted::Retire, ..) => "moving away",
            (Wanted::Stop, ..) if !is_done => "stopping",
            (Wanted::Stop, ..) => "stopped",
            (_, Phase::Pulling, _) => "pulling",
            (Wanted::Run, ..)
                if !is_done
                    && instance.rollout_status(report).is_some_and(RolloutStatus::works) =>
            {
                "taking over"
            }
            (Wanted::Run, ..) if !is_done => "starting",
            (_, Phase::Absent, _) => "creating",
            (_, Phase::Created, _) => "created",
            (_, Phase::Exited, _) => return format!("exited ({})", report.exit_code),
            (_, Phase::Restarting, _) => "restarting",
            (_, Phase::Paused, _) => "paused",
            (_, Phase::Running, None) => "running",
            (_, Phase::Running, Some(Health::Starting)) => "health: starting",
            (_, Phase::Running, Some(Health::Healthy)) => "healthy",
            (_, Phase::Running, Some(Health::Unhealthy)) => "unhealthy",
        };
        word.to_owned()
    }
}

impl ProjectView {
    /// What keeps a container from running or moving, or else why it is on its host.
    pub fn reason(&self, container: &ContainerView) -> String {
        match self.placed(container).diagnosis().wait {
            Some(wait) => wait.to_string(),
            None => container.instance.history.reason.to_string(),
        }
    }

    /// The published ports, with a host's address in place of "all addresses": that of the home host for the
    /// ports that stay there, and else that of the container's host.
    pub fn ports(&self, container: &ContainerView) -> String {
        let ports = container
            .report
            .ports
            .iter()
            .filter(|port| !port.starts_with("[::]") && !port.starts_with(":::"));
        ports.map(|port| self.port_with_address(container, port)).collect::<Vec<_>>().join(", ")
    }

    fn port_with_address(&self, container: &ContainerView, port: &str) -> String {
        let Some(rest) = port.strip_prefix("0.0.0.0") else { return port.to_owned() };
        let host = self
            .forwarding_address(&container.instance.service, rest)
            .unwrap_or(&container.address);
        if host.contains(':') { format!("[{host}]{rest}") } else { format!("{host}{rest}") }
    }

    /// The address of the home host, if that forwards the port. `rest` has the form `:8080->80/tcp`.
    fn forwarding_address(&self, service: &str, rest: &str) -> Option<&String> {
        let (number, inside) = rest.strip_prefix(':')?.split_once("->")?;
        let port = HostPort::of_binding("", number, inside.split_once('/')?.1)?;
        let is_forwarded = self.project.services.get(service)?.reach.ports.contains(&port);

        // Over IPv6, a host forwards only TCP.
        let is_tcp = inside.ends_with("/tcp");
        self.entrances.get(service).filter(|home| is_forwarded && (is_tcp || !home.contains(':')))
    }

    /// What has become of a version.
    pub fn fate(&self, version: &Version) -> Fate {
        let mut changing =
            self.project.services.iter().filter(|(_, service)| service.is_changing());
        let is_last = self.project.history.last() == Some(version);
        if is_last && changing.clone().any(|(name, _)| self.progress.blocked.contains_key(name)) {
            Fate::Paused
        } else if version.own_failure().is_some() {
            Fate::Failed
        } else if !is_last && !self.is_back(version) {
            Fate::Replaced
        } else if self.has_services_after(version) {
            Fate::PartlyBack
        } else if changing.next().is_some() {
            Fate::UnderWay
        } else {
            Fate::Current
        }
    }

    /// Whether a service has kept a later version. A migration doesn't count, because no rollback changes it.
    fn has_services_after(&self, version: &Version) -> bool {
        let later = self.project.history.iter().filter(|other| other.number > version.number);
        later.flat_map(|other| other.kept.0.keys()).any(|name| !self.project.is_job(name))
    }

    /// A sentence for each service that has the new version of a release which can't go on.
    pub fn ahead_of_release(&self) -> Vec<String> {
        let services = &self.project.services;
        let blocked =
            self.progress.blocked.keys().filter_map(|name| services.get(name)?.release_revision());
        let blocked: Vec<_> = blocked.collect();
        let ahead = services.iter().filter(|(name, service)| {
            service.awaits_release()
                && service.release_revision().is_some_and(|revision| blocked.contains(&revision))
                && !self.project.is_job(name)
        });
        ahead.map(|(name, _)| format!("{name} has the new version already")).collect()
    }

    /// Whether the leader has rolled all later versions back.
    fn is_back(&self, version: &Version) -> bool {
        let mut setbacks =
            self.project.services.values().filter_map(|service| service.setback.as_ref());
        self.project.history.iter().rfind(|version| version.own_failure().is_none())
            == Some(version)
            && setbacks.any(|setback| !setback.has_gone_on)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_shown_at_the_address_of_its_host() {
        for (address, expected) in
            [("192.0.2.1", "192.0.2.1:81->80/tcp"), ("2001:db8::1", "[2001:db8::1]:81->80/tcp")]
        {
            let mut copy = ContainerView { address: address.into(), ..ContainerView::default() };
            copy.report.ports = vec!["0.0.0.0:81->80/tcp".into(), "[::]:81->80/tcp".into()];
            assert_eq!(ProjectView::default().ports(&copy), expected);
        }
    }

    #[test]
    fn a_home_host_with_only_ipv6_is_shown_for_tcp() {
        let mut copy = ContainerView { address: "192.0.2.2".into(), ..ContainerView::default() };
        copy.instance.service = "dns".into();
        copy.report.ports = vec!["0.0.0.0:53->53/tcp".into(), "0.0.0.0:53->53/udp".into()];
        let mut view = ProjectView::default();
        view.project.services.entry("dns".into()).or_default().reach.ports =
            ["tcp", "udp"].map(|protocol| HostPort::of_binding("", "53", protocol).unwrap()).into();
        for (home, expected) in [
            ("192.0.2.1", "192.0.2.1:53->53/tcp, 192.0.2.1:53->53/udp"),
            ("2001:db8::1", "[2001:db8::1]:53->53/tcp, 192.0.2.2:53->53/udp"),
        ] {
            view.entrances.insert("dns".into(), home.into());
            assert_eq!(view.ports(&copy), expected);
        }
    }
}
