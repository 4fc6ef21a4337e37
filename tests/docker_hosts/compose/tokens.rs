//! `secure -acl` on five hosts under load, and deployments with a token over HTTPS.

use super::fleet::{NO_RESOLVER, Project, start_cluster_with};
use super::load::Load;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};

const PROJECT: &str = "
services:
  web:
    image: box:1
    command: sh -c 'echo version $$VERSION; exec httpd -f -h /etc'
    environment: {VERSION: '${VERSION:-1}'}
    init: true
    stop_grace_period: 1s
    ports: ['8080:80']
    deploy: {replicas: 5, update_config: {parallelism: 5, order: start-first, monitor: 1s}}
";
const APP: &str = "11111111-1111-1111-1111-111111111111";
const CI: &str = "22222222-2222-2222-2222-222222222222";
const APP_RULES: &str = r#"key_prefix "app/" { policy = "write" }
    service "plain" { policy = "read" } node_prefix "" { policy = "read" }"#;

/// Each round writes a key and asks for a service over HTTP and DNS. It prints `ok`, or what has failed.
const CLIENT: &str = r#"ask() { curl -sS -m 20 -H "X-Consul-Token: $1" "${@:2}"; echo; }
while :; do
    ask $1 -X PUT -d x 127.0.0.1:8500/v1/kv/app/load | sed 's/^true$/ok/'
    ask $1 '127.0.0.1:8500/v1/health/service/plain?cached' | sed 's/.*"Service":"plain".*/ok/'
    dig +short +tries=1 +time=10 @127.0.0.1 -p 8600 SRV plain.service.consul | wc -l | sed 's/^1$/ok/'
    sleep 0.05
done"#;

#[test]
fn tokens_begin_to_count_without_a_failed_request_and_then_let_ci_deploy() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 5], NO_RESOLVER) else { return };
    let all @ [h1, h2, _, h4, h5] = hosts.all();
    start_cluster_with(
        &all.each_ref(),
        3,
        r#"ports { https = 8501 } addresses { http = "0.0.0.0" https = "0.0.0.0" }"#,
    );
    let site = Project::new(h1, "site", PROJECT);
    site.shell("compose up -d --wait");
    register(h4, "plain", &[h2, h4, h5]);
    for (name, secret, rules) in [("app", APP, APP_RULES), ("ci", CI, r#"deploy = "write""#)] {
        h1.run(&format!(
            "portolan acl policy create -name {name} -rules '{rules}'
             portolan acl token create -policy-name {name} -secret {secret}"
        ));
    }
    site.write("client", CLIENT);
    let (load, script) = (Load::start(h1, 2, 50), site.folder().join("client"));
    for host in [h2, h4, h5] {
        let (script, rounds) = (script.display(), host.file("rounds").display().to_string());
        host.run(&format!("setsid bash {script} {APP} </dev/null >{rounds} 2>&1 &"));
        host.wait_for_success(&format!("grep -q ok {rounds}"), seconds(30));
    }
    h5.run("curl -s 127.0.0.1:8500/v1/kv/forgotten");

    load.during(
        &site,
        "portolan secure -acl -yes | grep -E '^h5 .* curl.* none +GET /v1/kv/forgotten'",
    );
    for host in all {
        host.wait_for_text("curl -s 127.0.0.1:8500/v1/kv/a", "Permission denied", seconds(10));
    }
    register(h5, "late", &[h1, h4]);
    h4.run("portolan network create after");
    h5.wait_for_success("docker run --rm --network after box:1 true", seconds(30));
    // On a busy machine, the first question of a container may come before the agent.
    let page = "docker run --rm --network site_default box:1 wget -qO- http://web/hostname";
    h4.wait_for_success(page, seconds(5));
    let answered = load.count();
    load.stop();
    deploy_over_https(&site.on(h5), h1, h4);
    for host in [h2, h4, h5] {
        let rounds = std::fs::read_to_string(host.file("rounds")).unwrap();
        let (good, bad): (Vec<_>, Vec<_>) = rounds.lines().partition(|line| *line == "ok");
        assert!(good.len() > 30 && bad.is_empty(), "{} {bad:?}", good.len());
        println!("none of {} requests and questions has failed", good.len());
    }
    println!("none of {answered} requests to the project has failed");
    for host in all {
        host.wait_for_success("portolan status", seconds(30));
        assert!([APP, CI].iter().all(|secret| !host.agent_log().contains(secret)));
    }
}

/// Starts a container without Compose, and waits until the DNS of other hosts has it.
fn register(host: &Host, service: &str, others: &[&Host]) {
    host.run(&format!("docker run -d -p 80 -e SERVICE_NAME={service} box:1 httpd -f"));
    let question = format!("dig +short @127.0.0.1 -p 8600 SRV {service}.service.consul | grep .");
    for other in others {
        other.wait_for_success(&question, seconds(30));
    }
}

fn deploy_over_https(site: &Project<'_>, server: &Host, agent: &Host) {
    site.write("ca.pem", &server.run("portolan tls ca show").stdout);
    let address = server.address();
    let login = format!(
        "export PORTOLAN_HOST=https://{address}:8501 CONSUL_CACERT=ca.pem CONSUL_HTTP_TOKEN={CI}"
    );
    let ci = Project { prelude: &login, ..site.clone() };
    ci.shell("VERSION=2 compose up -d --wait");
    ci.shell("compose logs web | grep 'version 2'; compose ps | grep site-web-5");
    assert_eq!(ci.shell("compose exec -T web sh -c 'echo $VERSION'").stdout, "2");
    ci.fails(&format!("CONSUL_HTTP_TOKEN={APP} compose ps"), &["lacks permission 'deploy:write'"]);
    ci.fails("CONSUL_HTTP_TOKEN= compose ps", &["admin socket"]);
    ci.fails("portolan cluster token", &["admin socket"]);
    ci.fails(&format!("PORTOLAN_HOST=http://{address}:8500 compose ps"), &["only over HTTPS"]);
    let of_agent = format!("PORTOLAN_HOST=https://{}:8501 compose ps", agent.address());
    ci.fails(&of_agent, &["HTTPS port of a server"]);
}
