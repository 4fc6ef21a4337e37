//! Moments that a busy machine brings about by chance. Failpoints and a stopped server bring them about here.

use super::harness::{Engine, Host, Hosts, seconds};

#[test]
fn a_slow_agent_and_a_slow_store_change_no_result() {
    // No machine has this address, so questions that the agents don't answer leave no host.
    let Some(hosts) = Hosts::boot_with([Engine::Absent, Engine::V28], &["--dns=192.0.2.53"]) else {
        return;
    };
    let [server, host] = hosts.all();
    server.start_agent("-server -bootstrap-expect=1");
    host.start_agent_with_failpoints(
        "container_dns.redirect.before=sleep(3000)",
        &format!("-retry-join={} -retry-interval=1s", server.address()),
    );
    host.wait_for_success("portolan kv put ready yes", seconds(30));
    host.run("docker network create -d portolan --ipam-driver portolan yard");
    host.wait_for_text("portolan network ls", "yard", seconds(10));

    let first =
        host.run("docker run --rm --network yard box:1 nslookup -type=a -retry=1 -timeout=2 consul.service.consul");
    assert!(first.contains(&server.address().to_string()), "{first:?}");

    a_removal_outlasts_an_outage_of_the_store_and_a_crash(server, host);
}

fn a_removal_outlasts_an_outage_of_the_store_and_a_crash(server: &Host, host: &Host) {
    server.stop_agent();
    host.run("docker network rm yard");
    host.kill_agent();
    host.restart_agent();
    server.restart_agent();
    let is_gone = "all=$(portolan network ls); [[ $all != *yard* ]]";
    server.wait_for_success(is_gone, seconds(30));
    // The agent has compared the Engine's networks with the store by the time that this one is there.
    server.run("portolan network create later");
    host.wait_for_network("later", seconds(30));
    assert!(!host.try_run("docker network inspect yard").succeeded());
}
