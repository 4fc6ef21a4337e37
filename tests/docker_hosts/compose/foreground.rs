//! `up` in the foreground prints each line and each exit, also where a log doesn't have them.

use super::fleet::Project;
use crate::docker_hosts::harness::Host;

const COMMON: &str = "x-all: &all {image: 'box:1', network_mode: none, stop_signal: KILL}
x-far: &far {deploy: {placement: {constraints: [node.hostname == h2]}}}";

/// `of` prints the lines of a container in the file `out`, and `soon` repeats a command until it succeeds.
const PRELUDE: &str = r#"
of() { sed -n "s/^$1-1 *| //p; s/^$1-1 exited with code /exit /p" out; }
soon() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; false; }"#;

fn project<'a>(host: &'a Host, name: &'a str, services: &str) -> Project<'a> {
    let yaml = format!("{COMMON}\nservices:{services}");
    Project { prelude: PRELUDE, ..Project::new(host, name, &yaml) }
}

pub(super) fn print_every_line_and_exit(host: &Host) {
    let services = r"
  unlogged: {<<: [*all, *far], command: [printf, 'first\nlast'], logging: {driver: none}}
  rotated: {<<: *all, command: seq 2000, logging: {driver: json-file, options: {max-size: 10k, max-file: '1'}}}
  terminal: {<<: *all, command: [printf, 'a\nb'], tty: true}
  crashing: {<<: [*all, *far], command: [sh, -c, 'printf run; exit 7'], restart: 'on-failure:2'}";
    let project = project(host, "attached", services);
    let lines_of = |service: &str| project.shell(&format!("of {service}")).stdout;

    project.shell("compose up unlogged rotated terminal >out");
    assert_eq!(lines_of("unlogged"), "first\nlast\nexit 0");
    assert_eq!(lines_of("terminal"), "a\r\nb\nexit 0");
    project.shell("of rotated | cmp - <(seq 2000; echo exit 0)");

    // Nothing of the earlier run is repeated.
    project.try_shell("compose up unlogged crashing >out");
    assert_eq!(lines_of("unlogged"), "first\nlast\nexit 0");
    let restarted = "run\nexit 7 (restarting)\n".repeat(2);
    assert_eq!(lines_of("crashing"), format!("{restarted}run\nexit 7"));

    project.fails("compose up unlogged >/dev/full", &["No space left on device"]);
    project.shell("compose down");
}

pub(super) fn end_at_an_exit(host: &Host) {
    let services = r#"
  report: {<<: *all, command: [sh, -c, 'seq 60000 | xargs printf "%0100d\n"; exit 3'], logging: {driver: none}}
  db: {<<: *all, command: sleep 1000}
  job: {<<: *all, command: 'true', depends_on: [db]}
  viewer: {<<: *all, command: sleep 1000, depends_on: {job: {condition: service_completed_successfully}}}
  tests: {<<: *all, command: [sh, -c, 'exit 5'], depends_on: {job: {condition: service_completed_successfully}}}"#;
    let project = project(host, "aborted", services);

    // The reader takes nothing until the container has ended.
    project.shell(
        "has_ended() { compose ps -a --status exited --services | grep -q report; }
         { compose up --exit-code-from report report || echo $? >code; } | { soon has_ended; cat >out; }
         grep -x 3 code; of report | cmp - <(seq -f %0100g 60000; echo exit 3)",
    );

    let aborted = project.shell(
        "timeout 120 portolan compose up --abort-on-container-exit db job viewer >out; of job; of db; compose ps -q",
    );
    assert_eq!(aborted.stdout, "exit 0\nexit 137");
    assert!(aborted.contains("because aborted-job-1 exited with code 0"), "{aborted:?}");
    assert!(aborted.contains("had not run when aborted-job-1 exited: viewer"), "{aborted:?}");

    // The job would keep these tests from ever running.
    let tested = project.try_shell("compose up --exit-code-from tests job tests");
    assert_eq!(tested.status.code(), Some(5), "{tested:?}");
    project.shell("compose down");
}

/// Without a log, the line can come only from a stream that was attached before the start.
pub(super) fn attach_with_a_token(project: &Project<'_>) {
    let yaml =
        "services: {hello: {image: '${REGISTRY}/box:1', command: echo a, logging: {driver: none}}}";
    project.write("hello.yaml", yaml);
    let output = project.shell("compose -f hello.yaml up");
    assert_eq!(output.stdout, "hello-1  | a\nhello-1 exited with code 0", "{output:?}");
}
