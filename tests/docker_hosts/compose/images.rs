//! Images, secrets and files reach the hosts that need them, and only those.

use super::fleet::{NO_RESOLVER, Project, running, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};

const YAML: &str = "
services:
  private:
    image: ${REGISTRY}/box:1
    command: sleep 1000
    init: true
    deploy: {mode: global}
  built:
    build: .
    restart: always
    init: true
    deploy: {replicas: 3}
  reader:
    image: box:1
    command: sleep 1000
    init: true
    restart: always
    secrets: [password]
    volumes: [./greeting:/greeting:ro, /scratch]
    networks: [back]
    deploy: {placement: {constraints: [node.labels.trusted == yes]}}
networks: {back: {}}
secrets: {password: {file: ./password}}
";

#[test]
fn images_secrets_and_files_travel() {
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V28, Engine::V26], NO_RESOLVER) else {
        return;
    };
    let [h1, h2, h3] = hosts.all();
    let registry = h1.start_registry();
    start_cluster(&[h1, h2, h3], 1);
    let prelude = format!("export DOCKER_CONFIG=$PWD/../login REGISTRY={registry}");
    let app = Project { prelude: &prelude, ..Project::new(h1, "app", YAML) };
    app.write("Dockerfile", "FROM box:1\nRUN echo built >/built\nCMD sleep 1000\n");
    app.write("password", "first-secret");
    app.write("greeting", "hello");

    app.fails("compose up -d", &["docker login"]);
    app.shell("docker login -u portolan --password-stdin $REGISTRY <<<portolan");
    app.fails(
        "compose up -d",
        &["app-reader-1 has no place", "doesn't meet node.labels.trusted == yes"],
    );
    app.fails("portolan status", &["app-reader-1 has no place"]);
    assert!(h2.try_run("portolan status").contains("Compose projects are not tested here"));
    app.shell("portolan node label h3 trusted=yes; compose up -d --wait");
    let capacity = app.shell("portolan node capacity -cpus 3 -memory 6g h2");
    assert!(capacity.contains("3.00 CPUs and 6144 MiB"));
    for service in ["private", "built"] {
        let line = format!(
            "docker inspect -f '{{{{.Image}}}}' $(docker ps -q --filter name=app-{service})"
        );
        let images = hosts.all().each_ref().map(|host| host.run(&line).stdout);
        assert!(
            images[0].starts_with("sha256:") && images.iter().all(|id| *id == images[0]),
            "{images:?}"
        );
    }
    assert_eq!(app.shell("compose exec -T --index 3 built cat /built").stdout, "built");
    app.shell("compose exec -T built ping -c1 -W2 private");
    app.fails("compose exec -T reader ping -c1 -W2 private", &["bad address"]);

    let has_secret = |host: &Host| {
        let line =
            format!("grep -rq first-secret /run/portolan/secrets {}", host.file("agent").display());
        host.try_run(&format!("{line} -s")).succeeded()
    };
    assert_eq!([h2, h3].map(has_secret), [false, true]);
    let has_projects = |flags: &str| {
        let line = format!(
            "portolan snapshot save {flags} /run/a.snap; zcat /run/a.snap | strings; rm /run/a.snap"
        );
        h1.run(&line).contains("sched/")
    };
    assert_eq!(["", "--partial -http-addr=127.0.0.1:8500"].map(has_projects), [true, false]);
    let read = "compose exec -T reader cat /run/secrets/password /greeting /scratch/kept";
    app.shell("compose exec -T reader sh -c 'echo ! >/scratch/kept'");
    app.write("password", "second-secret,");
    app.write("greeting", "ahoy");
    assert_eq!(app.shell(&format!("compose up -d --wait; {read}")).stdout, "second-secret,ahoy!");
    assert!(!has_secret(h3));

    // A new host gets the built image from another one. A reboot erases the secrets.
    h2.run("docker run -d --name mine box:1 sleep 1000; docker rm -f $(docker ps -q --filter name=built); docker rmi -f $(docker images -q app-built) || true");
    h3.power_off();
    h3.power_on_with_agent();
    assert_eq!(app.wait_for(read, seconds(60)).stdout, "second-secret,ahoy!");
    wait_until(
        "all copies run",
        seconds(60),
        || running(&[h1, h2, h3], "built").len(),
        |count| *count == 3,
    );
    app.shell("compose down -v");
    assert_eq!(h2.run("docker ps --format '{{.Names}}'").stdout, "mine");
    assert_eq!(h3.run("docker volume ls -q; find /run/portolan/secrets -type f").stdout, "");
    super::proxy::reach_ports_that_are_not_published(h1);
    super::processors::each_host_runs_its_own_variant(hosts.all(), &prelude);
}

#[test]
fn a_new_client_builds_on_debians_engine_and_mounted_copies_have_labels() {
    let Some(hosts) = Hosts::boot([Engine::V20]) else { return };
    let [h1] = hosts.all();
    start_cluster(&[h1], 1);
    let yaml = "
services:
  web: {build: ., command: sleep 1000, stop_signal: KILL, configs: [site], secrets: [password]}
configs: {site: {content: hello}}
secrets: {password: {external: true}}";
    let app = Project { prelude: "set -e; PATH=$PWD/bin:$PATH", ..Project::new(h1, "app", yaml) };
    app.write("Dockerfile", "FROM box:1\nCOPY compose.yaml /\n");

    // The clients 29.0 to 29.2 speak this Engine's version only if they are told to.
    app.write(
        "client",
        "#!/bin/sh\n[ $1 != build ] || [ \"$DOCKER_API_VERSION\" = 1.41 ] || exit 1\n",
    );
    app.shell(
        r#"echo "exec $(command -v docker) \"\$@\"" >>client; install -D client bin/docker
        portolan secret set --generate password; compose up -d --wait"#,
    );
    app.fails("portolan secret set --generate other password", &["The secret password exists"]);
    assert!(!app.shell("portolan secret ls").contains("other"));

    let labels = h1.run(
        "stat -c %C $(docker inspect -f '{{range .Mounts}}{{println .Source}}{{end}}' app-web-1)",
    );
    assert_eq!(
        labels.stdout.lines().collect::<Vec<_>>(),
        ["system_u:object_r:container_file_t:s0"; 2]
    );
}
