//! What a newcomer tries first: the server of `make run` with the README's requests, and `make demo`.

use std::net::{Ipv4Addr, TcpListener};
use std::process::{Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::harness::{free_address, free_network, has_programs, program};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const DEADLINE: Duration = Duration::from_mins(3);

/// A script of `.ci`, with the program under test and this argument.
fn script(name: &str, argument: &str) -> Command {
    let mut command = Command::new(format!("{ROOT}/.ci/{name}"));
    command.arg(program()).arg(argument).stdin(Stdio::null()).kill_on_drop(true);
    command
}

async fn finish(command: &mut Command) -> Output {
    timeout(DEADLINE, command.output()).await.expect("the command ends").unwrap()
}

async fn shell(line: &str) -> String {
    let output = finish(Command::new("sh").args(["-c", line])).await;
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Starts the server of `make run` in a process group of its own, as a terminal does. Returns it with what it has printed.
async fn make_run(address: Ipv4Addr) -> (Child, String) {
    let mut command = script("dev", &address.to_string());
    command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut server = command.spawn().unwrap();

    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let mut greeting = String::new();
    while !greeting.contains("Ctrl-C") {
        let line = timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap();
        greeting.push_str(line.expect("the server runs").trim());
        greeting.push('\n');
    }
    (server, greeting)
}

fn signal_group(server: &Child, signal: Signal) {
    let pid = Pid::from_raw(server.id().unwrap().try_into().unwrap()).unwrap();
    kill_process_group(pid, signal).unwrap();
}

/// The commands of the README's example with their output, for a server at `address`.
fn readme_requests(address: Ipv4Addr) -> Vec<(String, String)> {
    let readme = std::fs::read_to_string(format!("{ROOT}/README.md")).unwrap();
    let (_, rest) = readme.split_once("```console").expect("the README has an example");
    let (example, _) = rest.split_once("```").unwrap();

    let example = example.replace("127.0.0.1", &address.to_string());
    let requests = example.split("\n$ ").skip(1).map(|request| {
        let (command, output) = request.split_once('\n').unwrap_or((request, ""));
        (command.to_owned(), output.trim().to_owned())
    });
    requests.collect()
}

#[tokio::test]
async fn make_run_prints_the_requests_of_the_readme_and_they_give_its_output() {
    if !has_programs(&["curl", "dig"]) {
        return;
    }
    let address = free_address();
    let (mut server, greeting) = make_run(address).await;

    let requests = readme_requests(address);
    assert_eq!(requests.len(), 4);
    for (command, output) in requests {
        assert!(greeting.lines().any(|line| line == command), "{command} is not in:\n{greeting}");
        assert_eq!(shell(&command).await.trim(), output, "{command}");
    }
    let web_ui = format!("http://{address}:8500/ui");
    assert!(greeting.contains(&web_ui), "{greeting}");
    assert!(shell(&format!("curl -fL {web_ui}")).await.contains("<html"));

    // No log lines have buried the greeting.
    signal_group(&server, Signal::INT);
    let mut log = String::new();
    let mut stderr = server.stderr.take().unwrap();
    timeout(DEADLINE, stderr.read_to_string(&mut log)).await.unwrap().unwrap();
    assert!(!log.contains("DEBUG") && !log.contains("INFO"), "{log}");
    assert!(server.wait().await.unwrap().success(), "{log}");
}

#[tokio::test]
async fn make_run_ends_with_its_terminal() {
    if !has_programs(&["curl", "dig"]) {
        return;
    }
    let (mut server, _) = make_run(free_address()).await;
    signal_group(&server, Signal::HUP);
    timeout(DEADLINE, server.wait()).await.expect("the server stops").unwrap();
}

#[tokio::test]
async fn make_run_invites_no_requests_to_another_program() {
    let address = free_address();
    let _other = TcpListener::bind((address, 8500)).unwrap();

    let output = finish(&mut script("dev", &address.to_string())).await;
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("make run ADDRESS="), "{output:?}");
}

#[tokio::test]
async fn the_demo_shows_a_join_a_leave_and_a_failover() {
    if !has_programs(&["curl", "dig"]) {
        return;
    }
    let output = finish(&mut script("demo", &free_network())).await;
    assert!(output.status.success(), "{output:?}");

    let text = String::from_utf8(output.stdout).unwrap();
    let servers = text.split("list-peers").skip(1).map(|table| {
        let rows = table.lines().skip(2).take_while(|line| line.starts_with('n'));
        let mut names: Vec<_> = rows.filter_map(|row| row.split(' ').next()).collect();
        names.sort_unstable();
        names.join(" ")
    });
    assert_eq!(servers.collect::<Vec<_>>(), ["n1 n2 n3", "n1 n2 n3 n4", "n2 n3 n4"], "{text}");
    assert!(text.contains("31001 n1.node.dc1.consul.") && text.contains("\ngreen\n"), "{text}");
}

#[test]
fn make_run_and_make_demo_share_one_build() {
    let builds = |target| {
        let mut make = std::process::Command::new("make");
        let output = make.args(["--dry-run", target]).current_dir(ROOT).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().filter(|line| line.contains(" build ")).map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(builds("run").len(), 1);
    assert_eq!(builds("run"), builds("demo"));
    assert!(!builds("run")[0].contains("--release"));
}
