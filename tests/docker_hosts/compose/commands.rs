//! The same lines give the same results with Docker Compose and on two hosts. Then what only a fleet has: the
//! subnets of a take-over, spare copies of images, and a reboot. The Engines use containerd's image store.

use super::fleet::{DOCKER_COMPOSE, NO_RESOLVER, Project, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::harness::skip;

const YAML: &str = "
x-all: &all {image: 'box:1', command: sleep 1000, stop_signal: KILL}
x-far: &far {deploy: {placement: {constraints: [node.hostname == h2]}}}
services:
  db:
    <<: *all
    deploy: {placement: {constraints: [node.hostname == h1]}}
    restart: always
    volumes: [data:/data, /anonymous]
    environment: {no_proxy: own}
  web:
    <<: *all
    command: [sh, -c, 'trap \"echo bye; exit 7\" USR1; echo hello; touch /up; while sleep 0.1; do :; done']
    ports: ['127.0.0.1:8080:80']
    depends_on: {db: {condition: service_started, restart: true}}
  quiet: {<<: *far, build: ., command: sleep 1000, stop_signal: KILL, logging: {driver: none}}
  tool: {<<: *all, profiles: [tools]}
  cat: {<<: [*all, *far], command: [sh, -c, 'read line; echo got $$line; exit 5'], stdin_open: true, profiles: [cat]}
  crash: {<<: [*all, *far], command: [sh, -c, 'sleep 2; exit 3'], restart: always, profiles: [crash]}
volumes:
  data: {driver_opts: {type: tmpfs, device: tmpfs, o: 'size=${SIZE:-1m}'}}
";

/// Lines of bash in their order, each with its output.
const STEPS: &[(&str, &str)] = &[
    ("compose create >out; compose ps -a --status created --services", "db\nquiet\nweb"),
    ("compose up -d; compose create; compose ps --status running --services", "db\nquiet\nweb"),
    ("compose ls -q --filter name=^cur; compose ls -q --filter name=none", "current"),
    ("compose exec -T db sh -c 'echo $HTTP_PROXY $NO_PROXY $no_proxy'", "http://proxy.test db own"),
    (
        "compose run -q --rm -T --no-deps tool sh -c 'echo $http_proxy' 2>&1 | grep -v symlink",
        "http://proxy.test",
    ),
    (
        "compose exec -T web sh -c 'until [ -e /up ]; do sleep 0.1; done'; compose logs --no-log-prefix",
        "hello",
    ),
    ("compose port web 80; compose port web 81 || echo $?", "127.0.0.1:8080\n1"),
    ("compose top db | awk '{print $1, $2, $NF}'", "SERVICE # CMD\ndb 1 1000"),
    (
        "compose images db | awk '{print $1, $2, $3}'",
        "CONTAINER REPOSITORY TAG\ncurrent-db-1 box 1",
    ),
    ("compose volumes -q; compose volumes -q web", "current_data"),
    (
        "compose pause db; compose ps --status paused --services; compose pause db || echo $?",
        "db\n1",
    ),
    ("compose unpause db; compose exec -T db sh -c 'echo a >/data/file'", ""),
    (
        "SIZE=2m compose up -d </dev/null >out; docker volume inspect -f {{.Options.o}} current_data",
        "size=1m",
    ),
    (
        "SIZE=2m compose up -d -y; docker volume inspect -f {{.Options.o}} current_data; compose up -d -y",
        "size=2m",
    ),
    (
        "compose exec -T db touch /anonymous/file; compose up -d -V db; compose exec -T db ls /anonymous",
        "",
    ),
    (
        "compose up -d; old=$(started web); own=$(started db); compose restart --no-deps db
         [ $old = $(started web) ]; [ $own != $(started db) ]",
        "",
    ),
    (
        "compose exec -T web sh -c 'until [ -e /up ]; do sleep 0.1; done'; compose kill -s USR1 web
         until compose ps -a --status exited --services | grep -q web; do sleep 0.1; done
         compose logs -n 1 --no-log-prefix web; compose wait web || echo $?",
        "bye\n1",
    ),
    (
        "compose kill db; compose ps --status running --services; compose kill db 2>&1 | tail -n 1",
        "quiet\nNo container to kill",
    ),
    (
        "echo n | compose rm web >/dev/null; compose rm -f web; compose ps -a --services",
        "Going to remove current-web-1\ndb\nquiet",
    ),
    (
        "compose rm -fsv >/dev/null; compose ps -aq; compose rm 2>&1 | tail -n 1",
        "No stopped containers",
    ),
    (
        "compose up -d cat; rm -f in; mkfifo in; exec 3<>in; echo x >&3
         compose attach cat <&3 || echo $?; compose rm -fs cat >out",
        "got x\n5",
    ),
    (
        "compose up -d crash; compose wait crash >out || echo $?; grep -o 'exited.*' out; compose rm -fs crash >out",
        "3\nexited with status code 3",
    ),
    (
        r#"compose --progress json up -d db tool 2>out; grep -v '^{.*}$' out || grep -o '"id":"Container current-db-1","status":"Done","text":"Started"' out"#,
        r#""id":"Container current-db-1","status":"Done","text":"Started""#,
    ),
    ("compose ps --orphans=false --services", "db"),
    ("compose down -v; compose ps --services; compose volumes -q", "tool"),
    ("compose --profile '*' down --rmi local; compose ps -aq; docker images -q current-quiet", ""),
];

/// A project whose second file is easy to forget.
const DATA_YAML: &str = "
x-all: &all {image: 'box:1', command: sleep 1000, stop_signal: KILL, network_mode: none}
services:
  app: {<<: *all, volumes: [data:/data], env_file: secret.env}
  side: {<<: *all, volumes_from: [app]}
volumes:
  data: {driver_opts: {type: tmpfs, device: tmpfs, o: 'size=${SIZE:-1m}'}}
";
const MORE_YAML: &str = "
services:
  db: {image: 'box:1', command: sleep 1000, stop_signal: KILL, network_mode: none, volumes: [data:/data, /own]}
";

const DATA_STEPS: &[(&str, &str)] = &[
    (
        "touch secret.env; compose up -d; until compose volumes -q | grep -q data; do sleep 0.1; done
         SIZE=2m compose up -d -y; docker volume inspect -f {{.Options.o}} kept_data",
        "size=2m",
    ),
    (
        "docker create --name other -v kept_data:/data box:1 true >out; compose up -d -y || echo $?
         docker rm other >out; compose up -d -y",
        "1",
    ),
    ("(cd ../current; compose -p kept stop); compose ps -q", ""),
    (
        "rm secret.env; compose rm -f side >out; compose ps -q side; compose logs side; compose down side
         compose down typo || echo $?; touch secret.env",
        "1",
    ),
    (
        r#"compose -f compose.yaml -f more.yaml up -d db
           volumes=$(docker inspect -f '{{range .Mounts}}{{.Name}} {{end}}' kept-db-1)
           compose down -v; docker volume inspect -f {{.Driver}} $volumes
           compose down -v --remove-orphans; docker volume ls -q | grep -cE "$(echo $volumes | tr ' ' '|')"
           compose down app"#,
        "local\nlocal\n1",
    ),
];

const PRELUDE: &str = "cd ../current; export DOCKER_CONFIG=/srv/release/client
    started() { docker inspect -f {{.State.StartedAt}} current-$1-1; }";

#[test]
fn commands_work_as_with_docker_compose() {
    let options = [NO_RESOLVER, &["--feature", "containerd-snapshotter=true"]].concat();
    let Some(hosts) = Hosts::boot_with([Engine::V28; 2], &options) else { return };
    let [h1, h2] = hosts.all();
    if !h1.try_run(&format!("test -x {DOCKER_COMPOSE}")).succeeded() {
        return skip("compose::commands", "there is no Docker Compose yet: run 'tests/peers/get'");
    }
    start_cluster(&[h1, h2], 1);
    let app = Project { prelude: PRELUDE, ..Project::new(h1, "release", YAML) };
    app.write("Dockerfile", "FROM box:1\nCOPY Dockerfile /\n");
    h1.run(
        r#"cd /srv; ln -s release current; mkdir release/client
           echo '{"proxies": {"default": {"HTTPProxy": "http://proxy.test", "noProxy": "db"}}}' >release/client/config.json"#,
    );
    let kept = Project::new(h1, "kept", DATA_YAML);
    kept.write("more.yaml", MORE_YAML);
    for program in [DOCKER_COMPOSE, "portolan compose"] {
        let steps = STEPS.iter().map(|step| (&app, step));
        for (project, (line, expected)) in DATA_STEPS.iter().map(|step| (&kept, step)).chain(steps)
        {
            let output = project.shell(&format!("compose() {{ {program} \"$@\"; }}\n{line}"));
            assert_eq!(output.stdout, *expected, "{program}: {output:?}");
        }
    }
    assert_eq!(h2.run("docker images -q current-quiet").stdout, "");
    app.shell("cd -P .; compose up -d db");
    app.fails("compose up -d db", &["COMPOSE_PROJECT_NAME=release"]);
    // Docker Compose would go on, and give the service an empty anonymous volume.
    app.shell("compose -p release exec -T db touch /anonymous/file");
    app.fails("SIZE=2m compose -p release up -d -y db", &["--renew-anon-volumes"]);
    app.shell("compose -p release start db; compose -p release exec -T db test -e /anonymous/file");
    app.shell("compose -p release down -v");

    renew_volumes(h1);
    move_paths(h1, h2);
    keep_subnets(h1, h2);
    interrupt_down(h1);
    keep_images(h1, h2);
}

/// `up` removes a service to which others are attached, and only a deleted volume replaces its containers.
fn renew_volumes(h1: &Host) {
    let yaml = "x-all: &all {image: 'box:1', command: sleep 1000, stop_signal: KILL}
services:
  vpn: {<<: *all, network_mode: none, volumes: [data:/data, /own]}
  web: {<<: *all, network_mode: 'service:vpn'}
volumes: {data: {labels: {version: '${VERSION:-1}'}}}";
    let app = Project::new(h1, "tied", yaml);
    app.shell("compose up -d; compose exec -T vpn touch /data/file /own/file");
    app.wait_for("compose volumes -q | grep -q data", seconds(30));

    let before = app.shell("compose ps -q").stdout;
    assert_eq!(app.shell("VERSION=2 compose up -d </dev/null; compose ps -q").stdout, before);
    let plan = app.shell("VERSION=2 compose up -d -V --yes --dry-run").stdout;
    assert!(plan.contains("tied_data") && plan.contains("discards the data"), "{plan}");
    assert_eq!(plan.lines().count(), 4, "{plan}");

    app.shell("VERSION=2 compose up -d -V --yes vpn");
    let left = app.shell("compose exec -T web true; compose exec -T vpn find /data /own -type f");
    assert_eq!(left.stdout, "");
    let old = "$(docker volume ls -qf label=portolan.old=tied_data)";
    h1.run(&format!(
        "docker run --rm --network none -v {old}:/old box:1 ls /old/file; docker volume rm {old}"
    ));
    app.shell("compose down -v");
}

/// `home` copies a folder that is empty until its service stops, and the file behind a symbolic link.
fn move_paths(h1: &Host, h2: &Host) {
    let yaml = r#"services:
  db:
    image: box:1
    network_mode: none
    command: [sh, -c, 'trap "echo saved >/dump/rows; exit" TERM; touch /up; while sleep 0.1; do :; done']
    volumes: [./dump:/dump, ./link:/file]"#;
    let app = Project::new(h1, "moved", yaml);
    app.shell("mkdir dump; chown 70 dump; echo linked >file; ln -s file link; compose up -d");
    app.wait_for("compose exec -T db test -e /up", seconds(30));
    app.shell("compose home h2");
    let found = h2.run("docker exec moved-db-1 sh -c 'cat /dump/rows /file; stat -c %u /dump'");
    assert_eq!(found.stdout, "saved\nlinked\n70");
    app.shell("compose down");
}

fn keep_subnets(h1: &Host, h2: &Host) {
    let yaml = "services: {a: {image: 'box:1', command: sleep 1000, stop_signal: KILL, networks: [one, two]}}
networks: {one: , two: }";
    let old = Project::new(h1, "old", yaml);
    let subnet = |name| {
        h1.run(&format!("docker network inspect -f '{{{{(index .IPAM.Config 0).Subnet}}}}' {name}"))
            .stdout
    };
    h1.run("docker network create --subnet 172.20.0.0/16 --label com.docker.compose.project=old --label com.docker.compose.network=one old_one");
    h1.run("docker network create --subnet 172.21.0.0/16 --label com.docker.compose.project=old --label com.docker.compose.network=two old_two");
    h2.run("docker network create --subnet 172.21.0.0/16 own");
    old.shell(&format!("{DOCKER_COMPOSE} up -d"));
    let hosts = "curl -s --unix-socket /run/portolan/admin.sock http://a/v1/internal/compose/hosts";
    old.wait_for(
        &format!("{hosts} | grep old-a-1 | grep -q '172.21.0.0/16.*172.21.0.0/16'"),
        seconds(30),
    );
    let up = old.shell("compose up -d --yes");
    assert_eq!([subnet("old_one"), subnet("old_two")], ["172.20.0.0/16", "172.27.0.0/16"]);
    assert!(
        up.contains("old_two has the subnet 172.27.0.0/16") && !up.contains("old_one has"),
        "{up:?}"
    );
    old.shell("compose pause");
    old.fails("portolan status", &["old-a-1 on h1 is paused"]);
    old.shell("compose unpause; compose kill");
    old.fails("portolan status", &["old-a-1 on h1 has exited with code 137"]);
    old.shell("compose down");
}

/// The container ignores its stop signal, so the volume is still there at Ctrl-C.
fn interrupt_down(h1: &Host) {
    let yaml = "services: {db: {image: 'box:1', command: sleep 1000, network_mode: none, stop_grace_period: 4s, volumes: ['data:/data']}}
volumes: {data: }";
    let app = Project::new(h1, "spared", yaml);
    app.shell("compose up -d; timeout -s INT 2 portolan compose down -v || true");
    app.wait_for("! compose ls -aq | grep spared", seconds(30));
    h1.run("docker volume inspect spared_data");
}

fn keep_images(h1: &Host, h2: &Host) {
    let image = format!("{}/own:1", h1.start_registry());
    let yaml = format!(
        "x-all: &all {{command: sleep 1000, stop_signal: KILL, restart: unless-stopped}}
services:
  pulled: {{<<: *all, image: '{image}', build: ., deploy: {{placement: {{constraints: ['node.hostname == ${{ON:-h1}}']}}}}}}
  a: &far {{<<: *all, image: 'box:1', deploy: {{placement: {{constraints: [node.hostname == h2]}}}}}}
  b: *far
  c: {{<<: *far, network_mode: none, volumes: ['data:/data']}}
volumes: {{data: }}"
    );
    let app =
        Project { prelude: "export DOCKER_CONFIG=/srv/login", ..Project::new(h1, "app", &yaml) };
    app.write("Dockerfile", "FROM box:1\nCOPY compose.yaml /\n");
    app.fails("compose build; compose push", &["docker login"]);
    let pinned = app.shell(&format!(
        "docker login -u portolan --password-stdin {} <<<portolan >/dev/null; compose push
         docker rmi -f $(docker images -q {image}) >/dev/null; compose config --images --resolve-image-digests pulled",
        image.trim_end_matches("/own:1")
    ));
    assert!(pinned.stdout.starts_with(&format!("{image}@sha256:")), "{pinned:?}");
    assert!(app.shell("compose up -d").contains("pulling on h1"));
    let has_image = format!("docker image inspect {image}");
    h2.wait_for_success(&has_image, seconds(60));
    h2.run(&format!("docker system prune -af | grep {image}"));
    h2.wait_for_success(&has_image, seconds(60));

    h2.run(&format!(
        "docker stop app-a-1; echo 'docker {{ remove_images_after = \"2s\" }}' >{}/images.hcl; sync",
        h2.file("config").display()
    ));
    // The boot closes the gate that keeps Docker from starting c.
    let gate = format!("readlink {} | grep ^/run/", h2.file("agent/membership").display());
    h2.wait_for_success(&gate, seconds(30));
    h2.power_off();
    h2.power_on_with_agent();
    for name in ["app-b-1", "app-c-1"] {
        h2.wait_for_text("docker ps --format {{.Names}}", name, seconds(60));
    }
    // When this is done, the agent has also looked at the other container.
    app.wait_for("compose restart b", seconds(60));
    assert_eq!(h2.run("docker ps --format {{.Names}} | sort | xargs").stdout, "app-b-1 app-c-1");

    // A host pulls by the digest, and containerd's store lists that among the tags.
    app.shell("ON=h2 compose up -d --wait pulled");
    h2.run(&format!(
        "DOCKER_CONFIG={} docker pull {}",
        h1.file("srv/login").display(),
        pinned.stdout.replace(":1@", "@")
    ));
    let id = h2.run(&format!("docker images -q {image} | head -n 1")).stdout;
    app.shell("compose down");
    h2.wait_for_success(&format!("! docker images -aq | grep {id}"), seconds(60));
}
