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
const SHOP: &str = "
services:
  web:
    image: ${REGISTRY}/box:1
    command: sh -c 'echo version $$VERSION; exec httpd -f -h /etc'
    environment: {VERSION: '${VERSION:-1}'}
    init: true
    stop_grace_period: 1s
    ports: ['8081:80']
    volumes: ['data:/data', './large:/large:ro']
    deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 1s}}
  tool:
    image: box:1
    command: sleep 1000
    init: true
    profiles: [admin]
    volumes: ['/etc:/host:ro']
volumes: {data: {}}
";
const WRITER: &str = "33333333-3333-3333-3333-333333333333";
const READER: &str = "44444444-4444-4444-4444-444444444444";
const APP: &str = "11111111-1111-1111-1111-111111111111";
const CI: &str = "22222222-2222-2222-2222-222222222222";
const APP_RULES: &str = r#"key_prefix "app/" { policy = "write" }
    service "plain" { policy = "read" } node_prefix "" { policy = "read" }"#;

/// Each round writes a key and asks for a service over HTTP and DNS. It prints `ok`, or what has failed.
const CLIENT: &str = r#"ask() { curl -sS -m 20 -H "X-Consul-Token: $1" "${@:2}"; echo; }
until [ -e /run/stop ]; do
    ask $1 -X PUT -d x 127.0.0.1:8500/v1/kv/app/load | sed 's/^true$/ok/'
    ask $1 '127.0.0.1:8500/v1/health/service/plain?cached' | sed 's/.*"Service":"plain".*/ok/'
    dig +short +tries=1 +time=10 @127.0.0.1 -p 8600 SRV plain.service.consul | wc -l | sed 's/^1$/ok/'
    sleep 0.2
done"#;

#[test]
fn tokens_begin_to_count_without_a_failed_request_and_then_let_ci_deploy() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 5], NO_RESOLVER) else { return };
    let all @ [h1, h2, _, h4, h5] = hosts.all();
    start_cluster_with(
        &all.each_ref(),
        3,
        r#"ports { https = 8501 } addresses { http = "0.0.0.0" https = "0.0.0.0" } ui = true"#,
    );
    let site = Project::new(h1, "site", PROJECT);
    site.shell("compose up -d --wait");
    register(h4, "plain", &[h2, h4, h5]);
    for (name, secret, rules) in [
        ("app", APP, APP_RULES),
        ("ci", CI, r#"deploy = "write""#),
        ("writer", WRITER, r#"deploy "shop" { policy = "write" }"#),
        ("reader", READER, r#"deploy "shop" { policy = "read" }"#),
    ] {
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
    h4.run("docker run --rm --network site_default box:1 wget -qO- http://web/hostname");
    let answered = load.count();
    load.stop();
    deploy_over_https(&site.on(h5), h1, h4);
    for host in [h2, h4, h5] {
        host.run("touch /run/stop");
        let rounds = std::fs::read_to_string(host.file("rounds")).unwrap();
        let (good, bad): (Vec<_>, Vec<_>) = rounds.lines().partition(|line| *line == "ok");
        assert!(good.len() > 30 && bad.is_empty(), "{} {bad:?}", good.len());
        println!("none of {} requests and questions has failed", good.len());
    }
    println!("none of {answered} requests to the project has failed");
    deploy_one_project(h1, h5);
    super::reading_token::finds_no_secret(h1);
    for host in all {
        host.wait_for_success("portolan status", seconds(30));
        assert!([APP, CI, WRITER, READER].iter().all(|secret| !host.agent_log().contains(secret)));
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

fn deploy_one_project(server: &Host, runner: &Host) {
    let login = format!(
        "set -e; export PORTOLAN_HOST=https://{}:8501 CONSUL_CACERT=../site/ca.pem CONSUL_HTTP_TOKEN={WRITER}
         export DOCKER_CONFIG=$PWD/../login REGISTRY={}",
        server.address(),
        server.start_registry()
    );
    let shop = Project { prelude: &login, ..Project::new(runner, "shop", SHOP) };
    shop.write("large", &"a".repeat(2 << 20));
    shop.shell("docker login -u portolan --password-stdin $REGISTRY <<<portolan");
    shop.shell("compose up -d --wait; VERSION=2 compose up -d --wait");
    shop.shell("compose logs web | grep 'version 2'; compose rollback");
    let as_reader = format!("CONSUL_HTTP_TOKEN={READER};");
    for (line, expected) in [
        ("compose ls -q", "shop"),
        ("compose volumes -q", "shop_data"),
        ("compose exec -T web sh -c 'cmp - /large && echo $VERSION' <large", "1"),
        ("echo kept >a; compose cp a web:/data/a; compose cp web:/data/a b; cat b", "kept"),
        ("compose run --rm -T web cat /data/a </dev/null", "kept"),
        (&format!("{as_reader} compose top | grep -om1 httpd"), "httpd"),
    ] {
        assert_eq!(shop.shell(line).stdout, expected, "{line}");
    }
    shop.fails(&format!("{as_reader} compose exec -T web true"), &["deploy:write"]);
    shop.fails(&format!("{as_reader} compose cp web:/data/a c"), &["deploy:write"]);
    shop.fails(&format!("{as_reader} compose kill"), &["deploy:write"]);
    shop.fails(&format!("{as_reader} portolan proxy web 0:80"), &["deploy:write"]);
    keep_secrets_to_the_project(&shop, server);
    shop.shell(&format!("curl -fsS 127.0.0.1:{}/hostname", super::proxy::start(&shop, "web", 80)));
    stay_in_the_project(&shop, server);
    super::foreground::attach_with_a_token(&shop);
    shop.shell("compose --profile admin down -v");
}

fn keep_secrets_to_the_project(shop: &Project<'_>, server: &Host) {
    server.run("echo of-the-site | portolan secret set -p site KEY");
    shop.shell(
        "echo of-the-shop | portolan secret set KEY; compose pull -q web; compose exec -T web true",
    );
    let read = |token: &str, path: &str| {
        let address = format!("--connect-to ::{}: https://server.portolan:8501", server.address());
        let curl =
            format!("curl -sS --cacert ../site/ca.pem -H 'X-Consul-Token: {token}' {address}");
        shop.shell(&format!("{curl}/v1/internal/compose/secrets/{path}")).stdout
    };

    let in_base64 = "b2YtdGhlLXNob3";
    assert!(read(WRITER, "shop?values").contains(in_base64));
    let names = read(READER, "shop");
    assert!(names.contains("KEY") && !names.contains(in_base64), "{names}");
    for (token, path) in [(READER, "shop?values"), (WRITER, "site?values"), (WRITER, "site")] {
        assert!(read(token, path).contains("Permission denied"), "{path}");
    }
    shop.fails(&format!("CONSUL_HTTP_TOKEN={READER} portolan secret rm KEY"), &["deploy:write"]);
    shop.fails("portolan secret guard off", &["Permission denied"]);
    assert!(server.agent_log().contains("a token for single projects uses an Engine"));
}

fn stay_in_the_project(shop: &Project<'_>, server: &Host) {
    server.run(
        "docker volume create --label com.docker.compose.project=shop -o type=none -o o=bind -o device=/etc shop_etc
         id=$(docker create box:1 true); docker commit -c 'ENV SERVICE_NAME=db' $id named; docker rm $id
         portolan network create shop_lan",
    );
    shop.wait_for("compose volumes -q | grep shop_etc", seconds(60));
    for (keys, words) in [
        ("image: 'box:1', ports: ['8080:80']", "service new: ports"),
        ("image: 'box:1', volumes: ['etc:/e']", "volumes.driver_opts"),
        ("image: 'box:1', networks: [lan]", "does not belong"),
        ("image: 'box:1', pull_policy: always", "a tag that another project uses"),
        ("image: named", "SERVICE_NAME"),
        ("build: .", "may not build"),
    ] {
        shop.write(
            "new.yaml",
            &format!("services: {{new: {{{keys}}}}}\nvolumes: {{etc: }}\nnetworks: {{lan: }}"),
        );
        shop.fails("compose -f new.yaml up -d", &[words]);
    }
    shop.write("new.yaml", "services: {web: {x-ingress: {host: shop.test, tls: 'off'}}}");
    shop.shell("compose -f compose.yaml -f new.yaml --dry-run up -d");
    shop.fails("compose -p site ps", &[r#"'deploy:read' on "site""#]);
    shop.fails("compose exec -T --privileged web true", &["exec --privileged"]);
    shop.fails("compose up -d tool", &["service tool: volumes"]);
    shop.shell(&format!("CONSUL_HTTP_TOKEN={CI} compose up -d --wait tool; compose logs tool"));
    shop.fails("compose exec -T tool true", &["service tool: volumes"]);
    shop.fails("portolan proxy tool 0:80", &["service tool: volumes"]);
    shop.fails("portolan proxy -p site web 0:80", &[r#"'deploy:read' on "site""#]);
    shop.fails("compose cp tool:/host/hostname c", &["service tool: volumes"]);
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
