//! The hosts of a release, with tokens and a Compose project, are upgraded: those of the last release one by one, and those of an
//! older release after all agents have stopped.
//!
//! No container is replaced or restarted, neither by the upgrade nor by the next `up`. All that the release has stored keeps working:
//! tokens, secrets, webhooks, the history, archives and backups, and the volumes of copies with their primary and their store.
//!
//! The project has what later releases place, route or guard differently: peers on one host, anonymous volumes, several replicas
//! behind a published port, a worker without a port, a job, a writable bind mount, and secrets from several sources.

use serde_json::Value;

use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use super::mixed_problems::Broken;
use crate::docker_hosts::harness::{Engine, Host, Hosts, Output, seconds};
use crate::harness::{last_release, program, released, releases};

const SHOP: &str = r#"
services:
  web:
    image: box:1
    command: [sh, -c, "echo ${PAGE:-two} >/index.html; exec httpd -f -h /"]
    stop_signal: SIGKILL
    deploy: {replicas: COPIES}
    healthcheck: {test: wget -qO- 127.0.0.1, interval: 30s, start_period: 2m, start_interval: 1s}
    ports: ["8080:80"]
  nightly: {image: "box:1", command: "true", x-cron: "0 3 1 1 *"}
  db:
    image: box:1
    command: sleep 9999
    stop_signal: SIGKILL
    restart: unless-stopped
    volumes: ["data:/data"]
    secrets: [password]
#backups    x-backup: {every: 1d}
#copies  ring:
#copies    {image: "box:1", command: httpd -f -h /own, stop_signal: SIGKILL, restart: always, deploy: {replicas: 2},
#copies     volumes: ["own:/own"], x-store: true, x-primary: {test: test $$PORTOLAN_COPY_NAME = ring-2}}
#spread  node1: {image: "box:1", command: sleep 9999, stop_signal: SIGKILL, restart: always, volumes: ["node1:/node"]}
#spread  node2: {image: "box:1", command: sleep 9999, stop_signal: SIGKILL, restart: always, volumes: ["node2:/node"]}
#spread  idle: {image: "box:1", command: sleep 9999, stop_signal: SIGKILL, restart: always, volumes: [/unused]}
#last  migrate: {image: "box:1", command: "true", restart: "no"}
#last  worker:
#last    image: box:1
#last    command: [sh, -c, "touch /cache/used; exec sleep 9999"]
#last    stop_signal: SIGKILL
#last    depends_on: {migrate: {condition: service_completed_successfully}}
#last    env_file: [.env, worker.env]
#last    environment: {KEY: "${EARLIER}"}
#last    volumes: [/cache, "./worker.conf:/worker.conf"]
#last    pre_stop: [{command: "true"}]
secrets: {password: {file: ./password}}
volumes:
  data: {}
#copies  own: {x-per-copy: true}
#spread  node1: {}
#spread  node2: {}
"#;
const PAIR: &str = r#"
services:
  left: {image: "box:1", command: sleep 9999, stop_signal: SIGKILL, volumes: ["left:/data"]}
  right: {image: "box:1", command: sleep 9999, stop_signal: SIGKILL, volumes: ["right:/data"]}
volumes: {left: {}, right: {}}
"#;
/// What `worker` reads. Both env files have a variable that a secret overrides.
const PREPARE_WORKER: &str = "echo setting >worker.conf; echo QUEUE=development >worker.env; echo MAIL=development >.env
    echo QUEUE=production | portolan secret set --from-env-file -; echo production | portolan secret set MAIL";
const FILL_RING: &str = r#"compose exec -T --index 2 ring sh -c 'echo second >/own/index.html
    { printf "PUT /v1/kv/a HTTP/1.0\r\nX-Consul-Token: $CONSUL_HTTP_TOKEN\r\nContent-Length: 4\r\n\r\nkept"; sleep 2; } | nc 127.0.0.1 8500'"#;
const OWN_KEY: &str = r#"compose exec -T ring sh -c 'wget -qO- --header "X-Consul-Token: $CONSUL_HTTP_TOKEN" "127.0.0.1:8500/v1/kv/a?raw"'"#;
const PAGE: &str = "compose exec -T db wget -qO- -T 2 http://web/";
/// The heading and the only webhook. Alerts may follow them.
const WEBHOOKS: &str = "portolan alert ls | cut -d' ' -f1 | sed -n 1,2p";
const TABLE: &str = "compose exec -T db cat /data/table";

#[test]
fn three_servers_of_the_last_release() {
    let Some(hosts) = start_release::<3>(last_release(), 3) else { return };
    let all @ [h1, h2, h3] = hosts.all();
    let shop = Shop::create(all, last_release());
    let broken = Broken::deploy(all);
    let upgrade = |host: &Host, containers: &[String]| {
        host.stop_agent();
        install(host);
        host.restart_agent();
        wait_for_cluster(host, 3, 3);
        shop.assert_kept(containers);
    };

    upgrade(h3, &shop.containers());
    broken.assert_same_on_all_hosts();

    // An update works while versions differ.
    shop.project.shell("PAGE=three compose up -d --wait; compose up -d --wait");
    h3.run("portolan secret set -p shop --generate KEY");

    let containers = shop.containers();
    upgrade(h2, &containers);
    broken.assert_same_under_a_later_leader();
    upgrade(h1, &containers);
    shop.deploy_unchanged(&containers);
    shop.restore();
}

#[test]
fn the_data_of_42155b5() {
    stop_and_upgrade::<1>("42155b5");
}

/// The second host keeps the backups.
#[test]
fn the_data_of_f8a49e1() {
    stop_and_upgrade::<2>("f8a49e1");
}

/// The releases in between. `tests/released/protocols` opens their data directories in every run.
mod before_release {
    #[test]
    fn the_data_of_2b8c2bd() {
        super::stop_and_upgrade::<2>("2b8c2bd");
    }

    #[test]
    fn the_data_of_f7467d0() {
        super::stop_and_upgrade::<2>("f7467d0");
    }
}

/// Boots a cluster that runs the release.
fn start_release<const N: usize>(commit: &str, servers: usize) -> Option<Hosts<N>> {
    let release = released(commit)?;
    let hosts = Hosts::boot_with([Engine::V28; N], NO_RESOLVER)?;
    let all = hosts.all();

    // Each host has a `/srv` of its own, and so its own version.
    all[0].run(&format!("ln -sfn /srv/portolan '{}/bin/portolan'", hosts.folder().display()));
    for host in all {
        host.run(&format!("ln -s '{}' /srv/portolan", release.display()));
    }
    start_cluster(&all.each_ref(), servers);
    Some(hosts)
}

fn install(host: &Host) {
    host.run(&format!("ln -sfn '{}' /srv/portolan", program().canonicalize().unwrap().display()));
}

/// Upgrades a cluster with one server, as a release before the last one requires.
fn stop_and_upgrade<const N: usize>(commit: &str) {
    let Some(hosts) = start_release::<N>(commit, 1) else { return };
    let all = hosts.all();
    let shop = Shop::create(all, commit);
    let containers = shop.containers();

    for host in all {
        host.stop_agent();
        install(host);
    }
    for host in all {
        host.restart_agent();
    }
    wait_for_cluster(&all[0], N, 1);
    shop.assert_kept(&containers);

    let first_up = shop.deploy_unchanged(&containers);
    shop.restore();

    if shop.has_peers_on_one_host {
        let warning = "node1 and node2 look like members of one cluster, but share the host h1";
        assert!(first_up.contains(warning), "{first_up:?}");
        shop.separate_peers();
        assert_new_peers_are_spread(&all[0]);
    }
}

fn assert_new_peers_are_spread(host: &Host) {
    let pair = Project::new(host, "pair", PAIR);
    let output = pair.shell("compose up -d");
    assert!(output.contains("left and right have the same image and separate data"), "{output:?}");
    assert_ne!(pair.field("left", "Host"), pair.field("right", "Host"));
    assert!(pair.shell("compose ps -q right").contains("doesn't know its id"));
}

/// Whether the release `commit` is `first` or a later one.
fn is_since(first: &str, commit: &str) -> bool {
    releases().skip_while(|other| *other != first).any(|other| other == commit)
}

/// The project, and what the release has made beside it.
struct Shop<'a> {
    project: Project<'a>,
    hosts: &'a [Host],
    token: String,
    webhooks: String,
    /// The id of the backup of `db`, if the release has backups.
    backup: Option<String>,
    has_copies: bool,
    has_secrets: bool,
    has_peers_on_one_host: bool,
}

impl<'a> Shop<'a> {
    fn create(hosts: &'a [Host], commit: &str) -> Self {
        let has_backups = is_since("2b8c2bd", commit);
        let has_copies = is_since("f7467d0", commit);
        let has_secrets = is_since("f8a49e1", commit);
        let is_last = commit == last_release();
        let mut file = SHOP.replace("COPIES", &hosts.len().to_string());
        for (mark, is_offered) in [
            ("#backups", has_backups),
            ("#copies", has_copies),
            ("#spread", has_secrets),
            ("#last", is_last),
        ] {
            if is_offered {
                file = file.replace(mark, "");
            }
        }

        let project = Project::new(&hosts[0], "shop", &file);
        project.write("password", "swordfish");
        if has_secrets {
            project.shell("portolan secret set --generate EARLIER");
        }
        if is_last {
            project.shell(PREPARE_WORKER);
        }
        project.shell("PAGE=one compose up -d --wait; compose up -d --wait; compose exec -T db sh -c 'echo row >/data/table'");
        if has_copies {
            project.shell(FILL_RING);
        }

        project.shell(
            r#"portolan kv put ready yes; portolan alert add http://127.0.0.1:9/hook; portolan secure -acl -yes
               portolan acl policy create -name reader -rules 'key_prefix "ready" { policy = "read" }'
               portolan volume backup shop_data /srv/data.tar"#,
        );
        let token: Value =
            project.shell("portolan acl token create -policy-name reader -format json").json();
        let backup = has_backups.then(|| {
            project.shell("portolan backup now db");
            project
                .shell(r"portolan backup ls db >/srv/list; grep -oEm1 '\b[0-9a-f]{8}\b' /srv/list")
                .stdout
        });
        project.shell("portolan snapshot save /srv/cluster.snap");

        Self {
            webhooks: project.shell(WEBHOOKS).stdout,
            project,
            hosts,
            token: token["SecretID"].as_str().unwrap().to_owned(),
            backup,
            has_copies,
            has_secrets,
            has_peers_on_one_host: commit == "f8a49e1",
        }
    }

    /// The running containers of each host, with the times of their starts.
    fn containers(&self) -> Vec<String> {
        let list = "docker ps -q --filter label=com.docker.compose.project=shop | sort |
            xargs -r docker inspect -f '{{.Name}} {{.Id}} {{.State.StartedAt}}'";
        self.hosts.iter().map(|host| host.run(list).stdout).collect()
    }

    #[track_caller]
    fn prints(&self, line: &str, text: &str) {
        self.project.wait_for(&format!("{line} | grep -x {text}"), seconds(60));
    }

    fn assert_kept(&self, containers: &[String]) {
        self.prints(PAGE, "two");
        self.prints("compose exec -T db cat /run/secrets/password", "swordfish");
        if self.has_copies {
            self.prints("compose exec -T db wget -qO- -T 2 http://ring/", "second");
            self.prints(OWN_KEY, "kept");
        }
        assert_eq!(self.containers(), containers);
        assert_eq!(self.project.shell(WEBHOOKS).stdout, self.webhooks);

        let read = "curl -s -w ' %{http_code}' '127.0.0.1:8500/v1/kv/ready?raw'";
        assert!(self.project.shell(read).stdout.ends_with(" 403"));
        assert_eq!(
            self.project.shell(&format!("{read} -H 'X-Consul-Token: {}'", self.token)).stdout,
            "yes 200"
        );
    }

    /// Runs the first `up` of the upgraded cluster, and returns what it has printed.
    fn deploy_unchanged(&self, containers: &[String]) -> Output {
        let output = self.project.shell("compose up -d --wait");
        self.assert_kept(containers);

        if self.has_secrets {
            self.project.shell("portolan secret ls | grep EARLIER");
            self.project.shell("portolan ingress set | grep 'entry-hosts.* servers'");
        } else {
            self.project.shell("portolan ingress set | grep 'entry-hosts.* home'");
        }
        output
    }

    /// Follows the advice of `status`.
    fn separate_peers(&self) {
        let status = "{ portolan status || true; }";
        let advice = format!("{status} | grep -o 'portolan volume move shop_node2 h[23]'");
        self.project.shell(&self.project.wait_for(&advice, seconds(60)).stdout);

        self.project.wait_for(&format!("! {status} | grep 'members of one cluster'"), seconds(60));
        self.project.wait_for("compose exec -T node2 true", seconds(60));
        assert_ne!(self.project.field("node2", "Host"), ["h1"]);
    }

    fn restore(&self) {
        self.project.shell("compose rollback 1");
        self.prints(PAGE, "one");

        self.project.shell("compose exec -T db rm /data/table; portolan volume restore -replace shop_data /srv/data.tar");
        self.prints(TABLE, "row");
        if let Some(id) = &self.backup {
            self.project.shell(&format!(
                "compose exec -T db rm /data/table; portolan backup restore -yes db {id}"
            ));
            self.prints(TABLE, "row");
        }

        self.project.shell("portolan snapshot restore /srv/cluster.snap");
        self.prints(PAGE, "two");
    }
}
