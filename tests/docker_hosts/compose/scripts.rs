//! Lines of scripts have the same results with Docker Compose and on three hosts. Then real tools call the program.

use std::time::Duration;

use tokio::time::Instant;

use super::fleet::{DOCKER_COMPOSE, NO_RESOLVER, Project, start_cluster};
use super::{foreground, tools};
use crate::docker_hosts::harness::{Engine, Host, Hosts};
use crate::harness::{is_benchmark, setting, skip};

/// A project, and lines of bash in their order, each with its output.
struct Script {
    name: &'static str,
    yaml: &'static str,
    steps: &'static [(&'static str, &'static str)],
}

const COMMON: &str = "x-all: &all {image: 'box:1', command: sleep 1000, stop_signal: KILL}
x-far: &far {deploy: {placement: {constraints: [node.hostname == h2]}}}";

/// `words` prints the words of the events of containers, and `soon` repeats a command until it succeeds.
const PRELUDE: &str = r#"
words() { jq -r 'select(.id // "" | startswith("Container")) | .text' | xargs; }
soon() { for _ in $(seq 300); do "$@" && return; sleep 0.1; done; false; }"#;

const OUTPUT: Script = Script {
    name: "output",
    yaml: "
services:
  web: {<<: [*all, *far], labels: {team: blue}, volumes: [data:/data], expose: [80], environment: [V]}
  silent: {<<: *all, command: echo noise, attach: false, profiles: [silent]}
volumes: {data: {}}",
    steps: &[
        ("compose --progress json up -d --dry-run 2>&1 | jq -r .text | grep -c ^Creating | grep -vcx 0", "1"),
        ("compose --progress json up -d --no-color 2>&1 | words", "Creating Created Starting Started"),
        ("COMPOSE_PROGRESS=json compose up -d=true --menu=false 2>&1 | words", "Running"),
        ("COMPOSE_PROGRESS=json compose restart 2>&1 | words", "Restarting Started"),
        ("V=2 compose --progress json up -d 2>&1 | words", "Recreate Recreated Starting Started"),
        (
            r#"compose --dry-run ps --format '{{.Service}} {{.Label "team"}} {{.Command}} {{.Mounts}} {{.Networks}} {{.LocalVolumes}}'"#,
            r#"web blue "sleep 1000" output_data output_default 1"#,
        ),
        (r"compose ps --format 'table {{.Name}}\t{{upper .State}}' | xargs", "NAME STATE output-web-1 RUNNING"),
        (
            "compose ps --format json | jq -c '[.Names, (.ID | length), .Status[:2], .Publishers, (.RunningFor | endswith(\" ago\"))]'",
            r#"["output-web-1",12,"Up",[{"URL":"","TargetPort":80,"PublishedPort":0,"Protocol":"tcp"}],true]"#,
        ),
        ("compose ps -q --format json | wc -c; compose ps -q --status none", "65"),
        ("soon eval 'compose volumes -q | grep -q data'; compose volumes --format '{{.Name}} {{.Driver}}'", "output_data local"),
        ("compose exec -it web sh -c 'echo kept >/note' </dev/null; compose export web | tar -xO note", "kept"),
        ("compose export -o web.tar web; tar -xOf web.tar note; compose --dry-run export -o none web; ls none 2>out || echo none", "kept\nnone"),
        ("compose commit -m saved -c 'ENV A=b' -c 'WORKDIR /tmp' web saved:1", ""),
        ("compose --profile silent up silent >out; compose --profile silent logs; compose logs --no-log-prefix silent", "noise"),
        ("compose --progress json stop -t -1 web 2>&1 | words", "Stopping Stopped"),
        ("compose --profile silent down -v; compose logs; compose ps -q; compose ps none || echo $?", "1"),
    ],
};

const SELECTION: Script = Script {
    name: "selection",
    yaml: "
services:
  vpn: {<<: *all, environment: [RELEASE]}
  app: {<<: *all, network_mode: 'service:vpn'}
  copies: *all
  broken: {<<: *all, env_file: missing.env}",
    steps: &[
        ("compose up -d app; old=$(compose ps -q app); compose up -d --no-deps app; [ $old = $(compose ps -q app) ]", ""),
        ("compose up -d broken || echo $?; compose config --services | sort | xargs", "1\napp broken copies vpn"),
        (
            "compose scale copies=1; old=$(compose ps -q copies); compose up -d --no-recreate --scale copies=3 copies
             compose ps -q copies | wc -l; compose ps -q copies | grep -c $old",
            "3\n1",
        ),
        (
            "echo 'services: {orphan: {image: \"box:1\", command: sleep 1000, stop_signal: KILL}}' >more.yaml
             compose -f compose.yaml -f more.yaml up -d orphan
             COMPOSE_REMOVE_ORPHANS=1 compose up -d --remove-orphans=false app; compose ps --services | grep -c orphan
             compose down --remove-orphans copies; compose ps --services | xargs; compose down",
            "1\napp vpn",
        ),
    ],
};

const ONE_OFFS: Script = Script {
    name: "runs",
    yaml: "
services:
  tool: {<<: [*all, *far], environment: {LEVEL: usual}}
  hooked: {<<: *all, cap_add: [SYS_NICE], post_start: [{command: touch /hooked}]}",
    steps: &[
        (
            "echo TARGET=staging >.env; mkdir -p other; cd other; echo TARGET=production >.env
             compose -f ../compose.yaml run --rm -T -e TARGET -e LEVEL tool sh -c 'echo $TARGET $LEVEL'; cd ..; compose ps -aq",
            "staging usual",
        ),
        ("compose run -d -T --name shell tool sh >out; compose exec -T -e TARGET tool sh -c 'echo $TARGET'", "staging"),
        (
            "compose run -d --rm --name job tool sleep 1 >out; soon eval '[ \"$(compose ps -a --format {{.Name}})\" = shell ]'
             compose ps -a --format '{{.Name}} {{.State}}'",
            "shell running",
        ),
        ("compose run --rm -T hooked sh -c 'until [ -e /hooked ]; do sleep 0.1; done; sleep 0.5; echo hooked'", "hooked"),
        ("compose run --rm -T --cap-drop SYS_NICE hooked sh -c 'sleep 1; renice -n -1 $$ 2>/dev/null || echo dropped'", "dropped"),
        ("compose kill; compose down --remove-orphans", ""),
    ],
};

const HOOKS: Script = Script {
    name: "hooks",
    yaml: "
services:
  web:
    <<: [*all, *far]
    user: '1000'
    volumes: [uploads:/uploads]
    pre_start: [{command: [sh, -c, 'chown 1000 /uploads; echo step >>/uploads/steps; ${STEP:-true}'], user: '0'}]
  db: {<<: *all, pre_stop: [{command: cp /state /nowhere/}]}
volumes: {uploads: {}}",
    steps: &[
        ("compose up -d; compose up -d; compose restart web; compose exec -T web sh -c 'touch /uploads/a; cat /uploads/steps'", "step"),
        ("compose stop web; compose up -d; compose exec -T web cat /uploads/steps", "step\nstep"),
        ("compose down web; STEP='exit 3' compose up -d web || echo $?; compose ps -q web", "1"),
        ("compose down db 2>out || echo $?; compose ps -a --services | grep db", "1\ndb"),
        ("compose kill db; compose down -v; compose ps -aq", ""),
    ],
};

const SLOW_HOOKS: Script = Script {
    name: "slow",
    yaml: "
services:
  cache:
    <<: *all
    stop_grace_period: 0s
    volumes: [state:/state]
    pre_stop: [{command: [sh, -c, 'sleep 1; echo saved >>/state/log']}]
volumes: {state: {}}",
    steps: &[
        ("compose up -d; compose restart; compose down -t 0; compose ps -aq", ""),
        ("compose run --rm -T cache cat /state/log; compose down -v", "saved\nsaved"),
    ],
};

const CHANGES: Script = Script {
    name: "changes",
    yaml: "
services:
  web: {<<: [*all, *far], networks: [front]}
  db: {<<: *all, network_mode: none, volumes: [data:/data]}
  hasty: {<<: *all, profiles: [hasty], network_mode: none, healthcheck: {test: 'true', start_interval: 1s}}
  wrong: {<<: *all, profiles: [wrong], healthcheck: {test: [curl]}}
networks: {front: {ipam: {config: [{subnet: '10.77.${NET:-1}.0/24'}]}}}
volumes: {data: {labels: {backup: '${BACKUP:-daily}'}}}",
    steps: &[
        ("compose up -d; compose exec -T web touch /kept; compose exec -T db touch /data/kept", ""),
        ("compose up -d hasty 2>out || grep -om1 'start_interval requires' out; compose ps -aq hasty", "start_interval requires"),
        (
            r#"mkdir -p client; echo '{"psFormat": "table {{.Service}}"}' >client/config.json
               DOCKER_CONFIG=$PWD/client compose ps | xargs"#,
            "SERVICE db web",
        ),
        (
            "echo NET=2 >.env; compose up -d; compose exec -T web sh -c 'ls /kept; ip -4 addr' | grep -oE 'kept|inet 10.77.[0-9]'",
            "kept\ninet 10.77.2",
        ),
        ("soon eval 'compose volumes -q | grep -q data'; compose up -d --yes; compose exec -T db ls /data", "kept"),
        (
            "BACKUP=never compose up -d --yes; compose exec -T db ls /data
             soon eval 'compose volumes -q | grep -q data'; compose volumes --format '{{.Label \"backup\"}}'",
            "never",
        ),
        ("compose down -v; rm .env", ""),
    ],
};

const FOREGROUND: Script = Script {
    name: "foreground",
    yaml: "
services:
  migrate: {<<: [*all, *far], command: [sh, -c, 'echo locked; until [ -e /go ]; do sleep 0.1; done']}
  web: {<<: *all, command: [sh, -c, 'echo complaint >&2'], depends_on: {migrate: {condition: service_completed_successfully}}}
  seed: {<<: *all, command: 'true', profiles: [test]}
  store: {<<: *all, profiles: [test]}
  test: {<<: *all, command: [sh, -c, 'sleep 3; exit 4'], depends_on: [seed, store], profiles: [test]}
  base: {build: base, image: '127.0.0.1:1/base', profiles: [built]}
  top: {build: top, depends_on: [base], profiles: [built]}",
    steps: &[
        (
            "rm -f said; compose up --no-attach none >said 2>errors & soon grep -q locked said; soon is_listed migrate
             compose exec -T migrate touch /go || true; wait $!; grep -c complaint said errors || true",
            "said:0\nerrors:1",
        ),
        (
            "compose --profile test up --exit-code-from test test >out || echo $?; compose ps --services
             compose up -d --no-deps test; compose down store; compose ps -a --services | grep test; compose --profile test down",
            "4\nstore\ntest",
        ),
        (
            r"mkdir -p base top; printf 'FROM box:1\nRUN sleep 1; echo %s >/release\n' $RANDOM >base/Dockerfile
              printf 'FROM 127.0.0.1:1/base\nCMD cat /release\n' >top/Dockerfile; export DOCKER_BUILDKIT=0
              compose --profile built build >out; grep -c $(docker run --rm foreground-top) base/Dockerfile; compose down",
            "1",
        ),
    ],
};

#[test]
fn scripts_and_tools_work_as_with_docker_compose() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 3], NO_RESOLVER) else { return };
    let [h1, h2, h3] = hosts.all();
    if !h1.try_run(&format!("test -x {DOCKER_COMPOSE}")).succeeded() {
        return skip("compose::scripts", "there is no Docker Compose yet: run 'tests/peers/get'");
    }
    start_cluster(&[h1, h2, h3], 1);
    std::thread::scope(|scope| {
        for script in [OUTPUT, SELECTION, ONE_OFFS, HOOKS, SLOW_HOOKS, CHANGES, FOREGROUND] {
            scope.spawn(move || compare(h1, &script));
        }
    });
    let saved = h2.run("docker run --rm saved:1 sh -c 'echo $A $PWD; cat /note'");
    assert_eq!(saved.stdout, "b /tmp\nkept");

    std::thread::scope(|scope| {
        scope.spawn(|| name_what_stays(h1));
        scope.spawn(|| follow_client_settings_and_kill(h1));
        scope.spawn(|| check_only_what_a_network_needs(h1));
        scope.spawn(|| foreground::print_every_line_and_exit(h1));
        scope.spawn(|| foreground::end_at_an_exit(h1));
        scope.spawn(|| tools::use_ansible(h1));
        scope.spawn(|| tools::use_python_on_whales(h1));
    });
    pass_many_lines(h1);
}

fn compare(host: &Host, script: &Script) {
    let yaml = format!("{COMMON}{}", script.yaml);
    let project = Project { prelude: PRELUDE, ..Project::new(host, script.name, &yaml) };

    // The Engine can pass on a container's first line before it lists the container as running, and until then Docker Compose
    // refuses `exec`. Our `exec` has to work as soon as `up` has printed a line, so it gets no wait.
    let in_the_list = r#"[ -n "$(compose ps -q "$1")" ]"#;
    for (program, is_listed) in [(DOCKER_COMPOSE, in_the_list), ("portolan compose", "true")] {
        let functions =
            format!("compose() {{ {program} \"$@\"; }}; is_listed() {{ {is_listed}; }}");
        for (line, expected) in script.steps {
            let output = project.shell(&format!("{functions}\n{line}"));
            assert_eq!(output.stdout, *expected, "{program}: {output:?}");
        }
    }
}

/// What Docker Compose does in another way.
fn name_what_stays(host: &Host) {
    let yaml = "
x-swarm: true
services:
  web: {image: 'box:1', command: sleep 1000, stop_signal: KILL, environment: [V], pre_stop: [{command: 'false'}]}
networks: {default: {labels: {size: '${SIZE:-1}'}}}";
    let project = Project::new(host, "stays", yaml);
    project.shell("compose up -d");
    let policy = project
        .shell("portolan container inspect -f '{{.HostConfig.RestartPolicy.Name}}' stays-web-1");
    assert_ne!(policy.stdout, "no");
    project.fails("portolan container inspect none", &["No such container: none"]);

    let changed = project.shell("V=2 SIZE=2 compose up -d");
    assert!(changed.contains("stays_default keeps its labels"), "{changed:?}");
    assert!(changed.contains("Warning: stays-web-1: pre_stop exited with 1"), "{changed:?}");
    project.write("other.yaml", "{name: other, services: {web: {image: 'box:1'}}}");
    project.fails("compose -f other.yaml start", &["another project; add", "-f other.yaml"]);
    project.write(".env", "COMPOSE_PROGRESS=json");
    project.fails(
        "compose stop",
        &[r#"{"error":true,"message":"stays-web-1: pre_stop exited with 1"#],
    );
    project.shell("compose start");
    project.fails("cd /; compose -p stays down", &["Nothing was removed"]);
    project.shell("compose exec -T web true; compose kill; compose down");

    // The host keeps trying to start this one.
    let yaml = "services: {web: {image: 'box:1', command: /none, volumes: [./steps:/steps], pre_start: [{command: [sh, -c, 'echo step >>/steps/all']}]}}";
    let project = Project::new(host, "repeated", yaml);
    project.fails("mkdir steps; compose up -d", &["/none"]);
    assert_eq!(project.shell("sleep 5; cat steps/all; compose down").stdout, "step");
}

fn follow_client_settings_and_kill(host: &Host) {
    let yaml = format!(
        "{COMMON}
x-hanging: &hanging {{network_mode: none, restart: always, pre_stop: [{{command: [sh, -c, 'touch /hook; sleep 1000']}}]}}
services:
  plain: {{deploy: {{update_config: {{order: start-first}}}}, <<: [*all, *hanging]}}
  single: {{<<: [*all, *far, *hanging], x-singleton: true}}"
    );
    let prelude = format!("{PRELUDE}\nexport DOCKER_CONFIG=$PWD");
    let project = Project { prelude: &prelude, ..Project::new(host, "killed", &yaml) };
    project.shell("compose up -d");

    // The Engine's refusal of the keys shows that it has got them.
    project.write("config.json", r#"{"statsFormat": "in {{.Service}}", "detachKeys": "saved"}"#);
    assert_eq!(project.shell("compose stats --no-stream plain").stdout, "in plain");
    project.fails("compose exec -T plain true", &["keys (saved)"]);
    project.fails("compose run --rm -T plain true", &["keys (saved)"]);
    project.fails("compose attach --no-stdin plain", &["keys (saved)"]);
    project.fails("compose attach --no-stdin --detach-keys typed plain", &["keys (typed)"]);
    project.write("config.json", "{,}");
    assert!(
        project
            .shell("compose ps")
            .contains("Warning: can't read psFormat from /srv/killed/config.json")
    );

    // `kill` waits for no hook, and ends one that is under way. A host would restart the singleton without an order to stop.
    let killed = project.shell(
        "rm config.json; compose stop plain >out 2>&1 & soon compose exec -T plain test -e /hook
         compose kill; wait; compose ps -a --format '{{.Service}} {{.State}}'",
    );
    assert_eq!(killed.stdout, "plain exited\nsingle exited", "{killed:?}");

    // In an update that starts first, the hook hangs in the old container, and the report has only the new one.
    // The death of the new one may roll the update back, so the second `kill` is for the container that this starts.
    let running = "docker ps -q --no-trunc --filter label=com.docker.compose.project=killed";
    project.shell("compose up -d plain; docker exec killed-plain-1 rm -f /hook");
    let old = host.run(running).stdout;
    project.shell(&format!(
        "sed -i 's/hanging]}}$/hanging], hostname: new}}/' compose.yaml
         compose up -d plain >out 2>&1 & soon docker exec killed-plain-1 test -e /hook
         [ $({running} | wc -l) = 2 ]; compose kill; wait"
    ));
    assert!(!host.run(running).contains(&old), "{old}");
    project.shell("compose kill");
    project.shell("compose down");
}

/// A changed subnet is refused before anything stops, and only selected services need their external networks.
fn check_only_what_a_network_needs(host: &Host) {
    let yaml = format!(
        "{COMMON}
services:
  web: *all
  guest: {{<<: *all, networks: [borrowed], profiles: [guest]}}
networks:
  default: {{ipam: {{config: [{{subnet: '10.78.${{NET:-1}}.0/24'}}]}}}}
  borrowed: {{external: true}}"
    );
    let project = Project::new(host, "refused", &yaml);
    project.fails("compose up -d guest", &["no host has the external network borrowed"]);
    project
        .shell("portolan network create --subnet 10.78.2.0/24 borrowed; compose up -d web guest");

    let started =
        "portolan container inspect -f '{{.State.Running}} {{.State.StartedAt}}' refused-web-1";
    let before = project.shell(started).stdout;
    project.fails("NET=2 compose up -d web", &["10.78.2.0/24", "borrowed"]);
    project.shell("docker run -d --name visitor --network refused_default box:1 sleep 1000");
    project.fails(
        "NET=3 compose up -d web",
        &["nothing was changed", "the container visitor on h1 uses it"],
    );
    assert_eq!(project.shell(started).stdout, before);

    // The stored project still has the service whose network is gone.
    project.shell("docker rm -f visitor; compose stop guest");
    project.wait_for("portolan network rm borrowed", Duration::from_mins(1));
    project.shell("compose up -d web; compose --profile guest down");
}

/// No line is lost or repeated. A benchmark also compares the times.
fn pass_many_lines(host: &Host) {
    let lines = setting("PORTOLAN_LOG_LINES").unwrap_or_else(|| "5000".to_owned());
    let yaml =
        format!("services: {{talk: {{image: 'box:1', network_mode: none, command: seq {lines}}}}}");
    let project = Project::new(host, "lines", &yaml);
    let measure = |program: &str| -> [Duration; 2] {
        let times = ["up", "logs"].map(|command| {
            let began = Instant::now();
            project.shell(&format!("{program} {command} >out"));
            let took = began.elapsed();
            // Docker Compose's `up` may end before its last lines.
            if program != DOCKER_COMPOSE {
                project.shell(&format!("sed -n 's/^talk-1 *| //p' out | cmp - <(seq {lines})"));
            }
            took
        });
        project.shell(&format!("{program} down"));
        times
    };

    let mut rounds: Vec<_> = (0..if is_benchmark() { 5 } else { 1 })
        .map(|_| [DOCKER_COMPOSE, "portolan compose"].map(measure))
        .collect();
    for (at, command) in ["up", "logs"].into_iter().enumerate() {
        let [theirs, ours] = [0, 1].map(|program| {
            rounds.sort_by_key(|round| round[program][at]);
            rounds[rounds.len() / 2][program][at]
        });
        println!(
            "{lines} lines through {command}: {ours:.2?}, and {theirs:.2?} with Docker Compose"
        );
    }
}
