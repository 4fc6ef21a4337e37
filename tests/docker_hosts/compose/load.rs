//! Requests that are never repeated, so that each failure shows.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::fleet::Project;
use crate::docker_hosts::harness::{Host, seconds};

/// Clients on a host that send requests one after another, each over a new connection.
pub(super) struct Load<'a>(&'a Host);

impl<'a> Load<'a> {
    /// Asks the host's port 8080.
    pub(super) fn start(host: &'a Host, clients: u32, each_a_second: u32) -> Self {
        host.run(&format!("true >{}", host.file("answers").display()));
        let load = Self(host);
        load.add("", &format!("http://{}:8080/hostname", host.address()), clients, each_a_second);
        load
    }

    /// Asks the address of the service `web` from a container in this network.
    pub(super) fn inside(host: &'a Host, network: &str, each_a_second: u32) -> Self {
        host.run(&format!(
            "true >{}; docker run -d --name client --network {network} box:1 sleep 9999",
            host.file("answers").display()
        ));
        host.wait_for_text("docker exec client nslookup -type=a web.", "Name:", seconds(10));
        let load = Self(host);
        load.add_inside("first", 1, each_a_second);
        load
    }

    /// Adds clients to [`Self::inside`], whose command lines have this word.
    pub(super) fn add_inside(&self, word: &str, clients: u32, each_a_second: u32) {
        let line = "docker exec client nslookup -type=a web. | awk '/^Address/ { last = $2 } END { print last }'";
        let url = format!("http://{}/hostname", self.0.run(line).stdout);
        let pid = self.0.run("docker inspect -f '{{.State.Pid}}' client").stdout;
        self.add(&format!("nsenter -n -t {pid}"), &format!("{url}?{word}"), clients, each_a_second);
    }

    fn add(&self, wrapper: &str, url: &str, clients: u32, each_a_second: u32) {
        self.0.run(&format!(
            "for _ in $(seq {clients}); do
                 setsid {wrapper} stdbuf -eL curl -s -m 15 -H 'Connection: close' --rate {each_a_second}/s -w '%{{stderr}}%{{http_code}}%{{errormsg}}\n' \
                     '{url}?[1-1000000]' </dev/null >/dev/null 2>>{file} &
             done",
            file = self.0.file("answers").display()
        ));
    }

    /// Asserts that no request has failed, and returns their number.
    #[track_caller]
    pub(super) fn count(&self) -> usize {
        let (answers, mut codes) =
            (std::fs::read_to_string(self.0.file("answers")).unwrap(), BTreeMap::new());
        for code in answers.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            *codes.entry(code).or_insert(0) += 1;
        }
        assert!(codes.keys().all(|code| *code == "200"), "requests have failed: {codes:?}");
        codes.values().sum()
    }

    /// Runs a command, and asserts that requests were answered meanwhile, and none has failed.
    #[track_caller]
    pub(super) fn during(&self, project: &Project<'_>, line: &str) {
        let (before, began) = (self.count(), Instant::now());
        project.shell(line);
        let count = self.count() - before;
        println!("{line}: {:.1?}, none of {count} requests has failed", began.elapsed());
        assert!(count > 0);
    }

    pub(super) fn stop(self) {
        self.0.run("pkill -x curl");
    }
}
