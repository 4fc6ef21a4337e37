//! A secure cluster of Docker hosts, and a project in a folder.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use crate::docker_hosts::harness::{Host, Output, seconds, wait_until};

/// No machine has this address, so questions that the agents don't answer leave no host.
pub(super) const NO_RESOLVER: &[&str] = &["--dns=192.0.2.53"];
/// Where `tests/peers/get` puts the real Docker Compose.
pub(super) const DOCKER_COMPOSE: &str =
    "${PEERS:-$HOME/.cache/portolan-peers}/compose/bin/docker-compose";

/// Makes a secure cluster whose first hosts are servers, and waits until all can run containers.
pub(super) fn start_cluster(hosts: &[&Host], servers: usize) {
    start_cluster_with(hosts, servers, "");
}

/// The same with a line for the configuration of all hosts.
pub(super) fn start_cluster_with(hosts: &[&Host], servers: usize, setting: &str) {
    let start = |at: usize, words: &str| {
        let (host, role) = (hosts[at], if at < servers { "server = true" } else { "" });
        let (config, data) = (host.file("config"), host.file("agent"));
        let (config, data, address) = (config.display(), data.display(), host.address());
        host.run(&format!(
            r#"mkdir {config}; printf '%s\n' 'data_dir = "{data}"' '{role}' '{setting}' >{config}/own.hcl
               portolan cluster {words} -no-start -config-dir={config} -bind={address}"#
        ));
        host.start_agent(&format!("-config-dir={config}"));
    };
    // The kernel may lack WireGuard. The oldest releases don't have this flag.
    let has_flag = hosts[0].try_run("portolan cluster create -help").contains("-traffic");
    start(0, if has_flag { "create -traffic=false" } else { "create" });
    let token = hosts[0].wait_for_success("portolan cluster token", seconds(30)).stdout;
    let line = token.split_whitespace().skip_while(|word| *word != "join").nth(1).expect(&token);
    for at in 1..hosts.len() {
        start(at, &format!("join {line}"));
    }
    wait_for_cluster(hosts[0], hosts.len(), servers);
    // Most tests set a variable for one command, and then go back to the file's default. The oldest releases have no guard.
    hosts[0].try_run("portolan secret guard off");
}

pub(super) fn wait_for_cluster(server: &Host, hosts: usize, servers: usize) {
    let are_up = format!(
        "[ $(portolan node ls | grep -cE 'alive +server +(leader|voter)') = {servers} ] &&
         [ $(curl -s --unix-socket /run/portolan/admin.sock http://a/v1/internal/compose/hosts |
             grep -o '\"is_up\":true' | wc -l) = {hosts} ]"
    );
    server.wait_for_success(&are_up, seconds(60));
}

/// A project in `/srv/NAME` of one host, where its commands run. No other host has its files.
#[derive(Clone)]
pub(super) struct Project<'a> {
    pub(super) host: &'a Host,
    pub(super) name: &'a str,
    /// What the shell does before each command.
    pub(super) prelude: &'a str,
}

impl<'a> Project<'a> {
    pub(super) fn new(host: &'a Host, name: &'a str, yaml: &str) -> Self {
        let project = Self { host, name, prelude: "" };
        std::fs::create_dir_all(project.folder()).unwrap();
        project.write("compose.yaml", yaml);
        project
    }

    /// The same project on another host, which gets a copy of `compose.yaml` and no other file.
    pub(super) fn on(&self, host: &'a Host) -> Self {
        let other = Self { host, ..self.clone() };
        std::fs::create_dir_all(other.folder()).unwrap();
        self.send("compose.yaml", &other);
        other
    }

    /// Copies a file to the project's folder on another host.
    pub(super) fn send(&self, file: &str, to: &Project<'_>) {
        if self.folder() != to.folder() {
            std::fs::copy(self.folder().join(file), to.folder().join(file)).unwrap();
        }
    }

    /// The path at which the test itself finds the project's folder.
    pub(super) fn folder(&self) -> PathBuf {
        self.host.file("srv").join(self.name)
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        std::fs::write(self.folder().join(file), text).unwrap();
    }

    /// Runs a line of bash in the folder. `compose` is `portolan compose`.
    #[track_caller]
    pub(super) fn try_shell(&self, line: &str) -> Output {
        let Self { name, prelude, .. } = self;
        self.host.try_run(&format!(
            "cd /srv/{name}; {prelude}\ncompose() {{ portolan compose \"$@\"; }}\n{line}"
        ))
    }

    #[track_caller]
    pub(super) fn shell(&self, line: &str) -> Output {
        let output = self.try_shell(line);
        assert!(output.succeeded(), "{output:?}");
        output
    }

    /// Asserts that a line fails, and prints each of the texts.
    #[track_caller]
    pub(super) fn fails(&self, line: &str, texts: &[&str]) {
        let output = self.try_shell(line);
        assert!(
            !output.succeeded() && texts.iter().all(|text| output.contains(text)),
            "{texts:?}: {output:?}"
        );
    }

    #[track_caller]
    pub(super) fn wait_for(&self, line: &str, limit: Duration) -> Output {
        wait_until("the command succeeds", limit, || self.try_shell(line), Output::succeeded)
    }

    /// One field of `ps -a` for each container of these services.
    #[track_caller]
    pub(super) fn field(&self, services: &str, name: &str) -> Vec<String> {
        let lines = self.shell(&format!("compose ps -a --format json {services}")).stdout;
        let field =
            |line| serde_json::from_str::<Value>(line).unwrap()[name].as_str().unwrap().to_owned();
        lines.lines().map(field).collect()
    }

    /// The host of a service's first container.
    #[track_caller]
    pub(super) fn host_of<'h>(&self, service: &str, hosts: &'h [Host]) -> &'h Host {
        let number: usize = self.field(service, "Host")[0].trim_start_matches('h').parse().unwrap();
        &hosts[number - 1]
    }
}

/// The names of a service's containers that the Engines of these hosts run, sorted.
pub(super) fn running(hosts: &[&Host], service: &str) -> Vec<String> {
    let of = |host: &&Host| {
        let all = host.ask_engine("/containers/json").expect("the Engine answers");
        let all = all.as_array().expect("the answer is a list").iter();
        let copies =
            all.filter(|container| container["Labels"]["com.docker.compose.service"] == service);
        copies
            .map(|copy| copy["Names"][0].as_str().unwrap().trim_start_matches('/').to_owned())
            .collect::<Vec<_>>()
    };
    let mut names: Vec<_> = hosts.iter().flat_map(of).collect();
    names.sort();
    names
}
