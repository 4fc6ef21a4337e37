//! A team deploys from laptops, and production runs only what it has asked for. This runs on the hosts of `ssh`.

use super::fleet::Project;
use crate::docker_hosts::harness::{Host, seconds};

const YAML: &str = "
x-context: prod
x-idle: &idle {command: sleep 9999, stop_signal: KILL, restart: always, network_mode: none, deploy: {update_config: {monitor: 0s}, rollback_config: {monitor: 0s}}}
services:
  web: {<<: *idle, build: ., image: shop, env_file: .env}
  db: {<<: *idle, image: 'REGISTRY/db', volumes: ['data:/data', './init.sql:/init.sql:ro'], environment: {PASSWORD: '${PASSWORD}'}}
  tool: {<<: *idle, image: tool, command: sh -c 'until rm /crash 2>/dev/null; do sleep 0.3; done; exit 77'}
volumes: {data: {}}
";
/// `make NAME VALUE` builds an image by hand, and `publish VALUE` leaves one only in the registry.
const PRELUDE: &str = r#"set -e; export HOME=/run/home XDG_CONFIG_HOME= PORTOLAN_AUTHOR=anna@laptop
    make() { docker commit -c "ENV RELEASE=$2" "$(docker create box:1 true)" "$1" >/dev/null; }
    publish() { make $REGISTRY/db "$1"; docker push -q $REGISTRY/db >/dev/null; docker rmi $REGISTRY/db >/dev/null; }"#;

/// The laptop has a context `prod` for the server, but doesn't use it.
pub(crate) fn production_runs_what_was_asked_for(server: &Host, laptop: &Host) {
    let registry = server.start_registry();
    let prelude = format!("REGISTRY={registry}; {PRELUDE}");
    let yaml = YAML.replace("REGISTRY", &registry);
    let app = Project { prelude: &prelude, ..Project::new(laptop, "app", &yaml) };
    for (file, text) in [
        ("Dockerfile", "FROM box:1\nCOPY code /code\n"),
        ("code", "one"),
        ("init.sql", "CREATE TABLE orders ();"),
        (".env", "KEY=first-key\nPASSWORD=first-password\n"),
        (".gitignore", ".env\n"),
    ] {
        app.write(file, text);
    }

    // The laptop's Engine is found only through a context of Docker.
    let first = app.shell(
        "mv /run/docker.sock /run/other.sock; docker context create vm --docker host=unix:///run/other.sock; docker context use vm
         docker login -u portolan --password-stdin $REGISTRY <<<portolan; publish 15; make tool 1
         git init -q; git add .; git -c user.name=a -c user.email=a@b commit -qm first; compose up -d",
    );
    for text in [
        "Cluster: prod (ssh://",
        "Service web: new, with image shop (built on h1",
        "tool (sent from this machine)",
    ] {
        assert!(first.contains(text), "{text}: {first:?}");
    }
    let history = app.shell("compose history | grep \"$(git rev-parse --short=8 HEAD) \"");
    assert!(history.contains("anna@laptop as admin"), "{history:?}");

    let team = Team { app, server };
    team.images_change_only_on_request();
    team.another_clone_replaces_nothing();
    team.a_crash_is_remembered();
    team.the_build_of_a_colleague_is_named();
    team.volumes_go_only_with_consent();
}

struct Team<'a> {
    app: Project<'a>,
    server: &'a Host,
}

impl Team<'_> {
    /// The code of `web`, and the releases of `db` and `tool`.
    fn running(&self) -> String {
        let line = "docker exec app-web-1 cat /code; for name in db tool; do docker exec app-$name-1 sh -c 'printf \" $RELEASE\"'; done";
        self.server.run(line).stdout
    }

    fn images_change_only_on_request(&self) {
        let app = &self.app;
        let up = app.shell(
            "printf branch >code; docker build -qt shop .; printf two >code
             publish 16; docker pull -q $REGISTRY/db; make tool 2; compose up -d",
        );
        assert_eq!(self.running(), "two 15 2");
        assert!(
            up.contains("this machine has another image") && !up.contains("Service db"),
            "{up:?}"
        );

        app.shell(
            "compose rollback; printf staging >code; compose -p staging build -q; compose up -d",
        );
        assert_eq!(self.running(), "one 15 1");

        let plan = app
            .shell("compose pull db; compose down; git checkout -q code; compose --dry-run up -d");
        assert!(plan.contains("(from \"compose pull\" on h1 by anna@laptop as admin)"), "{plan:?}");
        app.shell("compose up -d");
        assert_eq!(self.running(), "one 16 1");
    }

    fn another_clone_replaces_nothing(&self) {
        let app = &self.app;
        let containers = || self.server.run("docker ps -q --filter name=app-").stdout;
        let before = containers();
        app.shell("(umask 002; git clone -q . ../ben/app); chown -R 1001:1001 ../ben");
        let ben = Project { name: "ben/app", ..app.clone() };

        ben.fails(
            "touch .env; compose -f compose.yaml up -d",
            &["would empty", "KEY (web), PASSWORD (db, web)", "add \"--context prod\""],
        );
        let agreed = ben.shell("compose --dry-run up -d --accept KEY,PASSWORD");
        assert!(agreed.contains("Service db: variable PASSWORD"), "{agreed:?}");

        app.shell("cp .env production.env; portolan secret set --from-env-file production.env");
        let local = ben.shell("echo PASSWORD=of-ben >.env; compose up -d; rm .env; compose up -d");
        assert!(local.contains("take the place of these variables: PASSWORD"), "{local:?}");
        assert_eq!(containers(), before);

        let shown = ben.shell(
            "echo second-key | portolan secret set KEY; compose --dry-run up -d; compose up -d
             compose history --format json; portolan secret ls; compose exec -T web true first-key",
        );
        assert_eq!(self.server.run("docker exec app-web-1 sh -c 'echo $KEY'").stdout, "second-key");
        let log = self.server.agent_log();
        for value in ["first-key", "second-key", "first-password"] {
            assert!(!shown.contains(value) && !log.contains(value), "{value}: {shown:?}");
        }
        for command in ["up", "rollback", "down", "secret set", "exec"] {
            let is_logged = |line: &str| {
                line.contains("anna@laptop as admin") && line.contains(&format!("\"{command}\""))
            };
            assert!(log.lines().any(is_logged), "{command}: {log}");
        }
    }

    fn the_build_of_a_colleague_is_named(&self) {
        let plan = self.app.shell(
            "printf unfinished >code; PORTOLAN_AUTHOR=ben@desk compose build -q; git checkout -q code; compose --dry-run up -d",
        );
        assert!(
            plan.contains("web gets what ben@desk as admin has built from the commit"),
            "{plan:?}"
        );
    }

    fn a_crash_is_remembered(&self) {
        self.server
            .run("docker exec app-tool-1 sh -c 'echo last words >/proc/1/fd/1; touch /crash'");
        let exits = "compose events --since 1h --until 0s | grep 'scheduler exit'";
        let line = self.app.wait_for(exits, seconds(20)).stdout;
        assert!(
            line.lines().count() == 1 && line.contains("app-tool-1 (host=h1, reason=exit code 77"),
            "{line}"
        );

        let (_, way) = line.trim_end_matches(')').split_once("log=").expect(&line);
        assert!(self.app.shell(way).contains("last words"));
        self.app.shell("compose events --since 1h --until 0s | cut -d' ' -f1,2 | sort -c");
    }

    fn volumes_go_only_with_consent(&self) {
        let app = &self.app;
        app.fails("PORTOLAN_CONTEXT=other compose down -v", &["x-context is prod"]);
        app.fails("compose --context other down -v", &["no context \"other\""]);
        app.fails(
            "script -eqc 'portolan compose down -v' /dev/null <<<n",
            &["on prod (", "app_data on h1", "Nothing has changed"],
        );
        self.server.run("docker volume inspect app_data");

        app.shell("script -eqc 'portolan compose down -v' /dev/null <<<y");
        assert_eq!(self.server.run("docker volume ls -q").stdout, "");
        assert_eq!(
            app.shell("portolan secret rm KEY >&2; portolan secret ls | cut -d' ' -f1 | xargs")
                .stdout,
            "NAME PASSWORD"
        );
    }
}
