//! What a user without Docker and a machine outside the cluster get from one host. The second host only looks.

use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use super::webhook::Webhook;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};

const PASSWORD: &str = "open-sesame-77";
const LEAKY: &str = r"
x-base: &base {image: 'box:1', restart: always, stop_grace_period: 1s, environment: [WORD]}
services:
  checked:
    <<: *base
    command: sleep 1000
    healthcheck: {test: 'echo $$WORD', interval: 1s}
    pre_stop: [{command: sh -c 'echo $$WORD; false'}]
  misquoted: {<<: *base, command: ['login ${WORD}']}
  hooked: {<<: *base, command: sleep 1000, post_start: [{command: sh -c 'echo $$WORD; false'}]}
";
const SHOP: &str = "services: {web: {image: 'box:1', init: true, command: sleep 1000}}";
const CHECKS: &str = "curl -s 127.0.0.1:8500/v1/health/state/any";
const STATUS: &str = "portolan status || true";
const WARNING: &str = "anyone who reaches";

#[test]
fn local_users_and_other_machines_get_no_more_than_the_docs_say() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 2], NO_RESOLVER) else { return };
    let [host, outside] = hosts.all();
    start_cluster(&[host], 1);
    let leaky = Project::new(host, "leaky", LEAKY);
    leaky.write(".env", &format!("WORD={PASSWORD}"));
    a_network_needs_docker_and_is_not_adopted_silently(&leaky);
    a_local_user_needs_a_group(host);
    errors_reach_only_the_administrator(&leaky);
    recipes_open_nothing_without_a_warning(host, outside);
    the_recipe_for_ci_opens_only_deployments(host, outside);
}

fn a_network_needs_docker_and_is_not_adopted_silently(leaky: &Project<'_>) {
    let create = |groups: &str| {
        format!(
            "setpriv --reuid=4000 --regid=4000 {groups} curl -sS --fail-with-body -X PUT -d '{{}}' \
             127.0.0.1:8500/v1/internal/network/leaky_default"
        )
    };
    leaky.shell("chgrp 4711 /run/docker.sock");
    leaky.fails(&create("--clear-groups"), &["user 4000 is neither"]);
    leaky.shell(&create("--groups=4711"));
    let up = leaky.shell("compose up -d --wait checked");
    assert!(up.contains("leaky_default exists and was not created for this project"), "{up:?}");
}

fn a_local_user_needs_a_group(host: &Host) {
    let checks = host.wait_for_text(CHECKS, "docker inspect", seconds(60));
    assert!(!checks.contains(PASSWORD), "{checks:?}");

    host.run(
        "{ cat /etc/group; echo portolan-clients:x:4712:; } >/srv/group; mount --bind /srv/group /etc/group",
    );
    let as_user = |groups: &str, request: &str| {
        let curl = "curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:8500/v1";
        host.run(&format!("setpriv --reuid=4000 --regid=4000 {groups} {curl}/{request}")).stdout
    };
    assert_eq!(as_user("--clear-groups", "kv/a -X PUT"), "403");
    assert_eq!(as_user("--groups=4711", "kv/a -X PUT"), "200", "a user of Docker");
    assert_eq!(as_user("--groups=4712", "kv/a -X PUT"), "200");
    assert_eq!(as_user("--groups=4712", "operator/keyring"), "403");
}

fn errors_reach_only_the_administrator(leaky: &Project<'_>) {
    let (host, webhook) = (leaky.host, Webhook::start(leaky.host));
    leaky.shell(&format!(
        "portolan alert add -name main http://{}/hook
         setsid curl -sN '127.0.0.1:8500/v1/agent/monitor?loglevel=debug' </dev/null &>monitor &",
        webhook.address
    ));
    leaky.fails("compose up -d", &[PASSWORD]);
    let sent =
        || webhook.received("/hook").iter().map(|sent| sent.body.to_string()).collect::<String>();
    wait_until("an alert names the cause", seconds(60), sent, |all| {
        all.contains("executable file not found") && all.contains("update_failed")
    });
    assert!(host.run(STATUS).contains(PASSWORD));
    let open = host
        .run("portolan status -http-addr=127.0.0.1:8500 || true; curl -s 127.0.0.1:8500/metrics");
    leaky.fails("compose down", &["pre_stop exited", "Nothing was removed"]);
    leaky.shell("compose kill checked; compose down; portolan alert rm main");
    let monitor = leaky.wait_for("grep -q 'a hook has failed' monitor && cat monitor", seconds(30));
    for text in [sent(), host.agent_log(), monitor.stdout, open.stdout] {
        assert_eq!(text.lines().find(|line| line.contains(PASSWORD)), None);
    }
}

/// The language and the text of each block of code.
fn blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'))
}

/// Starts the agent anew with this configuration, whose paths are moved to the host's own folder.
fn configure(host: &Host, hcl: &str) {
    let hcl = hcl.replace("/var/lib/", "/srv/").replace("/etc/portolan/", "/srv/");
    let hcl =
        hcl.replace("10.0.0.1", &host.address().to_string()).replace("/etc/etcd/", "/srv/tls/");
    let hcl = hcl.replace("/etc/zookeeper/", "/srv/tls/");
    let hcl = hcl.replace(r#"group = "portolan""#, r#"group = "root""#);
    std::fs::write(host.file("config/recipe.hcl"), &hcl).unwrap();
    // The harness has a flag for this option, which only a later flag overrules.
    let client = hcl.lines().find_map(|line| line.strip_prefix("client_addr = "));
    let client = client.unwrap_or("127.0.0.1").trim_matches('"');
    host.stop_agent();
    host.start_agent(&format!("-config-dir={} -client='{client}'", host.file("config").display()));
    wait_for_cluster(host, 1, 1);
}

/// The status of a request to the HTTPS port without a token; `000` if there is no answer.
fn look(outside: &Host, host: &Host, request: &str) -> String {
    let (method, path) = request.split_once(' ').unwrap();
    let url = format!("https://{}:8501/v1/{path}", host.address());
    let curl = r#"curl -sk -m 30 -o /dev/null -w '%{http_code}' -d '{"Name": "a"}'"#;
    outside.try_run(&format!("{curl} -X {method} {url}")).stdout
}

/// The ports for clients that accept a connection.
fn open_ports(outside: &Host, host: &Host) -> String {
    let connect = format!("(: </dev/tcp/{}/$port)", host.address());
    outside
        .run(&format!(
            "for port in 853 2181 2379 8443 8500 8501 8600; do if {connect}; then echo $port; fi; done"
        ))
        .stdout
}

/// Each configuration of the docs that has a port or an address is tried alone, without the steps around it.
fn recipes_open_nothing_without_a_warning(host: &Host, outside: &Host) {
    host.run("cd /srv; mkdir portolan portolan-api tls; cd tls; portolan tls ca create; portolan tls cert create -server");
    host.run("cd /srv/tls; cp *-ca.pem ca.crt; cp *server*-0.pem server.crt; cp *server*-0-key.pem server.key");
    let pages = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/docs")).unwrap();
    let pages: Vec<_> =
        pages.filter_map(|page| std::fs::read_to_string(page.unwrap().path()).ok()).collect();
    let listens =
        |text: &str| ["ports {", "addresses {", "client_addr"].iter().any(|key| text.contains(key));
    let all = pages.iter().flat_map(|page| blocks(page));
    let mut recipes: Vec<_> =
        all.filter(|(language, text)| *language == "hcl" && listens(text)).collect();
    recipes.sort_unstable();
    assert!(recipes.len() >= 6, "{recipes:?}");
    for (_, recipe) in recipes {
        configure(host, recipe);
        if recipe.contains("/etc/etcd/") {
            the_port_of_etcd_needs_a_certificate(host, outside);
            continue;
        }
        if recipe.contains("etcd = 2379") {
            host.wait_for_success("curl -sf 127.0.0.1:2379/health", seconds(60));
        }
        if recipe.contains("portolan-api") {
            the_folder_of_a_socket_decides(host);
        }
        let is_open = recipe.contains("0.0.0.0");
        let mut expected = if is_open { "8501" } else { "" };
        if recipe.contains("zookeeper = 2181") {
            host.wait_for_success("(: </dev/tcp/127.0.0.1/2181)", seconds(60));
            expected = if recipe.contains("10.0.0.1") { "2181" } else { "" };
        }
        assert_eq!(open_ports(outside, host), expected, "{recipe}");
        if is_open {
            an_open_port_is_named(host, outside);
        } else {
            let warns = || host.run(STATUS).contains(WARNING);
            wait_until(recipe, seconds(30), warns, |warns| !warns);
        }
    }
}

fn the_folder_of_a_socket_decides(host: &Host) {
    for (mode, expected) in [("755", "403"), ("750", "200")] {
        let status = host.run(&format!(
            "cd /srv/portolan-api; chgrp 8500 .; chmod {mode} .
             setpriv --reuid=4000 --regid=4000 --groups=8500 curl -s -o /dev/null -w '%{{http_code}}' \
             --unix-socket http.sock localhost/v1/catalog/services"
        ));
        assert_eq!(status.stdout, expected, "mode {mode}");
    }
}

fn the_port_of_etcd_needs_a_certificate(host: &Host, outside: &Host) {
    let request = format!("curl -sSfk -m 30 https://{}:2379/version", host.address());
    let certificate = "--cert /srv/tls/server.crt --key /srv/tls/server.key";
    host.wait_for_text(&format!("{request} {certificate}"), "etcdserver", seconds(60));
    assert_eq!(open_ports(outside, host), "2379");
    assert_eq!(outside.try_run(&request).stdout, "");
}

fn an_open_port_is_named(host: &Host, outside: &Host) {
    let warning = format!("{WARNING} 0.0.0.0:8501 may write without a token");
    host.wait_for_text(STATUS, &format!("WARNING   host h1: {warning}"), seconds(30));
    host.wait_for_text("portolan catalog nodes -detailed", &warning, seconds(30));
    assert!(host.agent_log().contains(&warning));
    assert!(host.run("portolan acl token create -service-identity a").contains("secure --acl"));
    let requests = ["PUT kv/a", "GET operator/keyring", "PUT agent/leave"];
    assert_eq!(requests.map(|request| look(outside, host, request)), ["200", "403", "403"]);
}

fn the_recipe_for_ci_opens_only_deployments(host: &Host, outside: &Host) {
    let mut sections = include_str!("../../../docs/access-control.md").split("\n## ");
    let recipe = sections.find(|section| section.starts_with("Deploy with a token")).unwrap();
    let (server, mut printed) = (Project::new(host, "shop", SHOP), String::new());
    for (language, text) in blocks(recipe) {
        if language == "hcl" {
            configure(host, text);
        } else if text.contains("PORTOLAN_HOST") {
            let secret = printed.split_whitespace().skip_while(|word| *word != "SecretID:").nth(1);
            let line = text.replace("//SERVER", &format!("//{}", host.address()));
            let ci = server.on(outside);
            server.send("ca.pem", &ci);
            ci.shell(&line.replace("SECRET", secret.unwrap()));
        } else {
            printed += &server.shell(&format!("{{ {text} }} <<<y")).stdout;
        }
    }
    assert_eq!(server.field("web", "State"), ["running"]);
    assert!(!server.shell("compose up --dry-run").contains("shop_default exists"));
    assert!(!host.run(STATUS).contains(WARNING));
    assert_eq!(open_ports(outside, host), "8501");
    for request in [
        "GET kv/a",
        "PUT kv/a",
        "PUT agent/service/register",
        "GET operator/keyring",
        "GET snapshot",
        "PUT agent/leave",
        "GET internal/compose/projects",
    ] {
        assert_eq!(look(outside, host, request), "403", "{request}");
    }
    host.run(
        r#"portolan acl policy create -name drop -rules 'key_prefix "drop/" { policy = "write" }'
           portolan acl token update -id 00000000-0000-0000-0000-000000000002 -policy-name drop"#,
    );
    host.wait_for_text(STATUS, "Take these rights from the anonymous token", seconds(30));
    assert_eq!(look(outside, host, "PUT kv/drop/a"), "200");
}
