//! During an upgrade, both versions report the problems of the last release in the same words, whichever of them leads.

use super::fleet::{Project, wait_for_cluster};
use crate::docker_hosts::harness::{Host, seconds};

/// The first host is upgraded last, and the third one first.
const BROKEN: &str = r#"
x-box: &box {image: "box:1", command: sleep 9999, stop_signal: SIGKILL}
services:
  refused: {<<: *box, command: /no/such/program, deploy: {placement: {constraints: [node.hostname == h3]}}}
  sick:
    <<: *box
    healthcheck: {test: "false", interval: 2s, retries: 1}
    deploy: {placement: {constraints: [node.hostname == h2]}}
  ended: {<<: *box, command: sh -c 'exit 3', deploy: {placement: {constraints: [node.hostname == h1]}}}
  after: {<<: *box, depends_on: {sick: {condition: service_healthy}}}
  nowhere: {<<: *box, deploy: {placement: {constraints: [node.labels.zone == moon]}}}
"#;

/// The problems of `status`, and the state and the reason of each container.
const READ: &str = "(portolan status || true) | grep broken | sort
    portolan compose -p broken ps -a --format '{{.Name}}: {{.FleetStatus}}, {{.Reason}}'";

const EXPECTED: [&str; 6] = [
    "broken-refused-1 on h3 can't start: ",
    "broken-sick-1 on h2 is unhealthy",
    "broken-ended-1 on h1 has exited with code 3",
    "after of broken can't go on: broken-sick-1 is unhealthy",
    "broken-after-1: created, broken-sick-1 is unhealthy",
    "broken-nowhere-1 has no place: no host fits: h1 doesn't meet node.labels.zone == moon",
];

/// A project with a problem of each kind, and what the earlier release has said of it.
pub(super) struct Broken<'a> {
    hosts: &'a [Host],
    project: Project<'a>,
}

impl<'a> Broken<'a> {
    pub(super) fn deploy(hosts: &'a [Host]) -> Self {
        let project = Project::new(&hosts[0], "broken", BROKEN);
        project.shell("! compose up -d");
        for sentence in EXPECTED {
            hosts[0].wait_for_text(READ, sentence, seconds(60));
        }

        let before = hosts[0].run(READ).stdout;
        for host in hosts {
            host.run(&format!("cat >/srv/problems <<'END'\n{before}\nEND"));
        }
        Self { hosts, project }
    }

    /// An agent that has just started needs a few attempts until it reports an error again. The later release may report more.
    pub(super) fn assert_same_on_all_hosts(&self) {
        for host in self.hosts {
            let lacks_none =
                format!("{{ {READ}; }} >/srv/reported; ! grep -vxFf /srv/reported /srv/problems");
            host.wait_for_success(&lacks_none, seconds(60));
        }
    }

    /// Restarts the only server of the earlier release, so that it follows a leader of the later one.
    pub(super) fn assert_same_under_a_later_leader(self) {
        self.hosts[0].stop_agent();
        self.hosts[1].wait_for_success("portolan node ls | grep '^h[23] .* leader '", seconds(60));
        self.hosts[0].restart_agent();
        wait_for_cluster(&self.hosts[0], self.hosts.len(), self.hosts.len());

        self.assert_same_on_all_hosts();
        self.project.shell("compose down");
    }
}
