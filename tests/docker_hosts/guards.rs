//! An image runs nothing on the host, only users of Docker attach containers, and `status` on any
//! host shows a container that restarts in a loop and a stopped Engine. `tests/guards.rs` has the
//! guards that need no real Engine.

use std::path::Path;

use serde::Deserialize;

use super::harness::{Engine, Host, Hosts, seconds, wait_until};

const STATUS: &str = "portolan status";
const ALL_IS_WELL: &str = "All is well";

/// A health check in the catalog.
#[derive(Debug, Deserialize, PartialEq)]
#[serde(rename_all = "PascalCase")]
struct Check {
    output: String,
}

#[test]
fn guards_hold_and_status_shows_the_problems_of_docker() {
    let Some(hosts) = Hosts::boot([Engine::V28; 2]) else { return };
    let [h1, h2] = hosts.all();
    let socket = hosts.folder().join("http.sock");
    h1.start_agent(&format!(
        r#"-server -bootstrap-expect=1 -hcl 'docker {{ command_checks = true }}' \
           -hcl 'unix_sockets {{ mode = "0666" }}' \
           -hcl 'addresses {{ http = "0.0.0.0 unix://{}" }}'"#,
        socket.display()
    ));
    h2.start_agent(&format!("-retry-join={} -enable-script-checks", h1.address()));
    h2.wait_for_text(STATUS, ALL_IS_WELL, seconds(30));

    each_option_allows_only_its_kind_of_check(h1, h2, hosts.folder());
    a_check_reaches_only_ports_of_its_container(h1);
    only_users_of_docker_may_attach(h1, &socket);
    status_shows_a_restart_loop(h1, h2);
    status_shows_a_stopped_engine(h1, h2);
}

/// h1 allows commands inside containers. h2 also allows scripts on the host, but not from an image.
fn each_option_allows_only_its_kind_of_check(h1: &Host, h2: &Host, folder: &Path) {
    let touch = |name: &str| format!("touch {}", folder.join(name).display());
    h2.create_image("scripted:1", &format!(r#"ENV SERVICE_CHECK_SCRIPT="{}""#, touch("of-image")));
    let command = "-p 80 -e 'SERVICE_CHECK_CMD=ls /bin/busybox' box:1";
    let script = format!("-p 80 -e 'SERVICE_CHECK_SCRIPT={}' box:1", touch("outside"));
    start_service(h1, "inside", command);
    start_service(h1, "outside", &script);
    start_service(h2, "image", "-p 80 scripted:1");
    start_service(h2, "operator", "-p 80 -e 'SERVICE_CHECK_SCRIPT=echo on-the-host' scripted:1");
    start_service(h2, "also-inside", command);

    wait_for_check(h1, "inside", "/bin/busybox");
    wait_for_check(h2, "also-inside", "/bin/busybox");
    wait_for_check(h2, "operator", "on-the-host");
    assert_eq!(checks(h1, "outside"), [], "a script runs without its option");
    assert_eq!(checks(h2, "image"), [], "the script of an image runs");
    assert!(h2.agent_log().contains("the image may not set it"));
}

fn a_check_reaches_only_ports_of_its_container(host: &Host) {
    let writes_a_key = "-e SERVICE_CHECK_HTTP=/v1/kv/a -e SERVICE_CHECK_HTTP_METHOD=PUT box:1";
    start_service(host, "host", &format!("--network host --expose 8500 {writes_a_key}"));
    start_service(host, "udp", &format!("-p 8500:53/udp {writes_a_key}"));
    wait_for_check(host, "host", "This port belongs to the agent");
    wait_for_check(host, "udp", "is not published for TCP");
    assert_eq!(host.run("curl -s http://127.0.0.1:8500/v1/kv/a").stdout, "");
    host.run("docker rm -f host udp");
}

/// A user who passes the guard gets 404, because the container does not exist.
fn only_users_of_docker_may_attach(host: &Host, socket: &Path) {
    let assert_status = |user: &str, status: &str| {
        let curl = r#"curl -s -o /dev/null -w '%{http_code}' -X PUT -d '{"Network": "bridge"}'"#;
        let url = "http://127.0.0.1:8500/v1/internal/network-attach/none";
        for transport in [String::new(), format!("--unix-socket {}", socket.display())] {
            let answer = host.run(&format!("setpriv {user} {curl} {transport} {url}"));
            assert_eq!(answer.stdout, status, "{answer:?}");
        }
    };
    host.run("chgrp 4711 /run/docker.sock");
    assert_status("--reuid=0", "404");
    assert_status("--reuid=4000 --regid=4000 --clear-groups", "403");
    assert_status("--reuid=4000 --regid=4000 --groups=4711", "404");
    assert_status("--reuid=4000 --regid=4711 --clear-groups", "404");
    host.run("chmod g-w /run/docker.sock");
    assert_status("--reuid=4000 --regid=4000 --groups=4711", "403");
}

fn status_shows_a_restart_loop(h1: &Host, h2: &Host) {
    h2.wait_for_text(STATUS, ALL_IS_WELL, seconds(10));
    h1.run("docker run -d --name crash --restart always box:1 false");
    h2.wait_for_text(STATUS, "host h1: container crash restarts in a loop", seconds(20));
    let status = h2.try_run(STATUS);
    assert!(!status.succeeded(), "{status:?}");
    h1.run("docker stop crash");
    h2.wait_for_text(STATUS, ALL_IS_WELL, seconds(10));
    // The next start of the Engine would begin the loop again.
    h1.run("docker rm crash");
}

fn status_shows_a_stopped_engine(h1: &Host, h2: &Host) {
    h1.run("docker rm -f inside outside");
    h1.stop_engine();
    h2.wait_for_text(STATUS, "host h1: the Docker Engine does not answer", seconds(30));
    h1.run("portolan reload");
    let status = h2.try_run(STATUS);
    assert!(status.contains("Docker Engine"), "a reload hides the problem: {status:?}");
    h1.start_engine();
    h2.wait_for_text(STATUS, ALL_IS_WELL, seconds(60));
}

/// Starts a container that is a service of the same name. `arguments` ends with the image.
#[track_caller]
fn start_service(host: &Host, name: &str, arguments: &str) {
    let service = format!("-e SERVICE_NAME={name} -e SERVICE_CHECK_INTERVAL=1s");
    host.run(&format!("docker run -d --name {name} {service} {arguments} sleep 1000"));
}

fn checks(host: &Host, service: &str) -> Vec<Check> {
    host.get(&format!("/v1/health/checks/{service}"))
}

#[track_caller]
fn wait_for_check(host: &Host, service: &str, text: &str) {
    wait_until(
        &format!("a check of {service} reports {text:?}"),
        seconds(10),
        || checks(host, service),
        |checks| checks.iter().any(|check| check.output.contains(text)),
    );
}
