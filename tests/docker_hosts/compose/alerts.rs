//! Each kind of alert is raised by its real cause while the leader dies. Then the quorum is lost, and in
//! the end all is mended. A webhook of the test and Debian's Alertmanager get the alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::Value;
use tokio::time::Instant;

use super::authority::{create_image, self_signed, unpacked};
use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use super::webhook::Webhook;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::harness::{report_time, skip};

const SECRET_PATH: &str = "/hook/t0ps3cr3t";
const SHOP: &str = r#"
x-base: &base {image: 'box:1', init: true, deploy: {placement: {constraints: [node.hostname == h1]}}}
services:
  pinned:
    <<: *base
    command: sleep 1000
    restart: always
    deploy: {placement: {constraints: [node.hostname == h2]}}
  looping: {<<: *base, restart: always, command: "sh -c '${LOOPING:-sleep 1000}'"}
  hungry: {<<: *base, restart: always, mem_limit: 16m, memswap_limit: 16m, command: "sh -c '${HUNGRY:-sleep 1000}'"}
  job: {<<: *base, command: "sh -c '${JOB:-true}'"}
"#;
/// The containers fail when a file appears, which is after their deployment. None deletes the file, because `docker cp`
/// still sets its owner then. The hungry one fails only once.
const FAULTS: &str = "
    wait='until [ -e /go ] && [ ! -e /done ]; do sleep 0.1; done'
    export LOOPING=\"$wait; exit 1\" HUNGRY=\"$wait; touch /done; exec tail /dev/zero\" JOB=\"$wait; exit 3\"";
const WEB: &str = "
services:
  web:
    image: box:1
    init: true
    command: ${COMMAND:-httpd -f}
    deploy: {placement: {constraints: [node.hostname != h2]}, update_config: {monitor: 1s}}
";
const SITE: &str = "
services:
  a: {image: 'box:1', scale: 0, x-ingress: {host: own.test, port: 1, tls: {cert_file: own.pem, key_file: own.key}}}
";
/// The alerts that the leader sends, each with the rest of its subject. The last three follow the power cut.
const OF_LEADER: [&str; 9] = [
    "disk_full h1",
    "certificate_ending own.test",
    "crash_loop shop looping",
    "job_failed shop job",
    "out_of_memory shop hungry",
    "update_failed web 3",
    "host_down h2",
    "quorum_at_risk",
    "too_few_copies shop pinned",
];
/// A leader that dies before it has stored this would cause a repetition.
const DELIVERED: &str = "portolan alert ls | grep -E '^main +json +0 +ok'";

struct Story<'a> {
    hosts: &'a [Host; 3],
    webhook: Webhook,
    shop: Project<'a>,
    web: Project<'a>,
    site: Project<'a>,
}

#[test]
fn each_alert_is_sent_once_and_ends_although_the_leader_and_the_quorum_are_lost() {
    let alertmanager = unpacked("alertmanager").join("prometheus-alertmanager");
    if !alertmanager.exists() {
        return skip("alerts", "there is no Alertmanager: run 'tests/hosts/engines get'");
    }
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V28, Engine::V26], NO_RESOLVER) else {
        return;
    };
    let all @ [h1, ..] = hosts.all();
    // This disk can be filled. h1 never loses its power.
    h1.run(&format!(
        "d={}; mkdir $d; mount -t tmpfs -o size=1g,mode=700 tmpfs $d",
        h1.file("agent").display()
    ));
    create_image(h1, &unpacked("ingress"));
    start_cluster(&all.each_ref(), 3);
    let project = |name, yaml| Project::new(h1, name, yaml);
    let (shop, web, site) = (project("shop", SHOP), project("web", WEB), project("site", SITE));
    let story = Story { hosts: all, webhook: Webhook::start(h1), shop, web, site };
    story.add_webhooks(&alertmanager);
    story.fill_a_disk();
    story.work_as_usual();
    story.break_everything();
    story.lose_the_quorum();
    story.mend_everything();
    story.check_the_record();
}

impl Story<'_> {
    fn add_webhooks(&self, alertmanager: &Path) {
        let ([h1, ..], at) = (self.hosts, self.webhook.address);
        let (program, own) = (alertmanager.display(), h1.address());
        self.site.write("alertmanager.yml", "{route: {receiver: none}, receivers: [{name: none}]}");
        // It looks for its templates where the package would install them.
        self.site.shell(&format!(
            "mount -t overlay overlay -o lowerdir=$(dirname {program})/../share:/usr/share /usr/share
             setsid {program} --config.file=alertmanager.yml --storage.path=. --cluster.listen-address= \
                 --web.listen-address={own}:9093 &>log &
             echo http://{at}{SECRET_PATH} | portolan alert add -name main -
             portolan alert add -name gone http://{at}/gone
             portolan ingress set -probes off -image caddy:test -entry-hosts home"
        ));
        self.site.fails("portolan alert test", &["main: sent", "gone: it answers 404 Not Found"]);
        self.site.fails("portolan status", &["the webhook gone gets no alerts: it answers 404"]);
        self.site.fails("portolan alert add ftp://a/b", &["a webhook is one URL"]);
        self.site.wait_for(&format!("curl -fsS {own}:9093/-/ready"), seconds(30));
        h1.run(&format!(
            "portolan alert rm gone; portolan alert add http://{own}:9093; portolan alert test alertmanager
             portolan alert add -name hung http://{at}/hung; portolan alert add -name busy http://{at}/busy"
        ));
    }

    /// There is no project yet. This alert stays open through all changes of the leader.
    fn fill_a_disk(&self) {
        let ([h1, ..], began) = (self.hosts, Instant::now());
        h1.run(&format!(
            "cd {}; fallocate -l 400M ballast
             mount -o remount,size=$(($(df --output=used . | tail -1) * 100 / 92))k .",
            h1.file("agent").display()
        ));
        self.expect(&OF_LEADER[..1], "firing", began);
        h1.wait_for_success(DELIVERED, seconds(10));
    }

    /// None of this is worth an alert. In the end, h2 leads.
    fn work_as_usual(&self) {
        let [h1, h2, h3] = self.hosts;
        std::thread::scope(|scope| {
            scope.spawn(|| self.shop.shell(&format!("{FAULTS}\ncompose up -d")));
            self.web.shell(
                "compose up -d --wait; COMMAND='httpd -f -v' compose up -d; compose scale web=2",
            );
        });
        h1.run("portolan node drain h3");
        h3.stop_agent();
        h3.restart_agent();
        wait_for_cluster(h1, 3, 3);
        let id = h2.run(&format!("cat {}", h2.file("agent/node-id").display())).stdout;
        let lead = format!(
            "portolan operator raft list-peers | grep '^h2 .* leader ' ||
             {{ portolan operator raft transfer-leader -id={id}; false; }}"
        );
        h1.wait_for_success(&lead, seconds(30));
    }

    fn break_everything(&self) {
        let [h1, h2, _] = self.hosts;
        // A power cut between an answer and its record would repeat a message. So h2 may store messages, and
        // leaves them to its successor.
        h2.run(&format!("ip route add blackhole {}", self.webhook.address.ip()));
        let site = format!("{}; compose up -d", self_signed("own", "DNS:own.test", 3));
        let (began, cut) = std::thread::scope(|scope| {
            scope.spawn(|| self.site.shell(&site));
            scope.spawn(|| self.web.fails("COMMAND=false compose up -d", &[]));
            self.shop.shell(
                "echo >go; for it in looping hungry job; do docker cp go shop-$it-1:/; done",
            );
            let began = Instant::now();
            self.web.wait_for(
                "compose history | grep '^3 '; portolan ingress ls | grep own.test",
                seconds(10),
            );
            h2.power_off();
            (began, Instant::now())
        });
        self.expect(&OF_LEADER[1..6], "firing", began);
        self.expect(&OF_LEADER[6..], "firing", cut);
        self.expect_in_alertmanager(&OF_LEADER);
        let list =
            h1.wait_for_text("portolan alert ls", "FAILS: it does not answer within", seconds(30));
        assert!(list.contains("shop-job-1 on h1 has exited with code 3"), "{list:?}");
        h1.wait_for_success(DELIVERED, seconds(10));
    }

    /// The only survivor starts again, before and after it has sent the alert.
    fn lose_the_quorum(&self) {
        let ([h1, _, h3], began) = (self.hosts, Instant::now());
        h3.kill_agent();
        h1.kill_agent();
        h1.restart_agent();
        self.expect(&["quorum_lost"], "firing", began);
        h1.stop_agent();
        h1.restart_agent();
    }

    fn mend_everything(&self) {
        let [h1, h2, h3] = self.hosts;
        h3.restart_agent();
        h2.power_on_with_agent();
        wait_for_cluster(h1, 3, 3);
        self.expect(&["quorum_lost"], "resolved", Instant::now());
        h1.run(&format!("rm {}", h1.file("agent/ballast").display()));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                self.site
                    .shell(&format!("{}; compose up -d", self_signed("own", "DNS:own.test", 90)))
            });
            scope.spawn(|| self.web.shell("COMMAND='httpd -f -v' compose up -d"));
            self.shop.shell("compose up -d");
        });
        self.expect(&OF_LEADER, "resolved", Instant::now());
        self.expect_in_alertmanager(&[]);
    }

    fn check_the_record(&self) {
        let [h1, ..] = self.hosts;
        let once = OF_LEADER.iter().chain(&["quorum_lost"]);
        let once =
            once.map(|it| ((*it).to_owned(), vec!["firing".to_owned(), "resolved".to_owned()]));
        let states =
            |all: Vec<(String, Instant)>| all.into_iter().map(|(state, _)| state).collect();
        let sent: BTreeMap<_, Vec<_>> =
            self.sent().into_iter().map(|(it, all)| (it, states(all))).collect();
        assert_eq!(sent, once.collect(), "{:#?}", self.webhook.received(SECRET_PATH));

        let busy = self.webhook.received("/busy");
        assert_eq!(busy[0].body, busy[1].body);
        assert!(busy[1].at - busy[0].at >= seconds(3), "Retry-After is honoured");
        let logs = self.hosts.each_ref().map(Host::agent_log).concat();
        let shown = h1.run("portolan alert ls; portolan alert ls -json; portolan status || true; curl -s 127.0.0.1:8500/metrics");
        assert!(!logs.contains(SECRET_PATH) && !shown.contains(SECRET_PATH));
        let file = h1.file("agent/alerts.json");
        assert_eq!(h1.run(&format!("stat -c %a {}", file.display())).stdout, "600");
        h1.run("for it in main alertmanager hung busy; do portolan alert rm $it; done");
        h1.wait_for_success(&format!("[ ! -e {} ]", file.display()), seconds(10));
    }

    /// The subject of an alert in words. `None` for a test, and for the disk of this machine, which may be full.
    fn subject(&self, labels: &Value, kind: &str) -> Option<String> {
        let is_disk = labels[kind] == "disk_full";
        let is_own_disk = labels["name"]
            .as_str()
            .is_some_and(|it| Path::new(it).starts_with(self.hosts[0].file("agent")));
        let fields = [kind, "project", "service", "host", if is_disk { "" } else { "name" }];
        let words: Vec<_> = fields.iter().filter_map(|field| labels[field].as_str()).collect();
        (labels[kind] != "test" && is_disk == is_own_disk).then(|| words.join(" "))
    }

    /// The states that the webhook has got for each subject, each with its time.
    fn sent(&self) -> BTreeMap<String, Vec<(String, Instant)>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for request in self.webhook.received(SECRET_PATH) {
            for alert in request.body["alerts"].as_array().unwrap() {
                let Some(subject) = self.subject(alert, "kind") else { continue };
                all.entry(subject)
                    .or_default()
                    .push((alert["state"].as_str().unwrap().to_owned(), request.at));
            }
        }
        all
    }

    /// Waits until these alerts have a state, which should be within 20 s of their cause.
    #[track_caller]
    fn expect(&self, subjects: &[&str], state: &str, cause: Instant) {
        let delays = || {
            let sent = self.sent();
            let delay = |subject: &str| {
                let (_, at) = sent.get(subject)?.iter().find(|(it, _)| it == state)?;
                Some(at.saturating_duration_since(cause))
            };
            subjects.iter().map(|it| (*it, delay(it))).collect::<BTreeMap<_, _>>()
        };
        let delays =
            wait_until(state, seconds(40), delays, |all| all.values().all(Option::is_some));
        for (subject, delay) in delays {
            report_time(&format!("{subject} is {state}"), delay.unwrap(), seconds(20));
        }
    }

    #[track_caller]
    fn expect_in_alertmanager(&self, subjects: &[&str]) {
        let h1 = &self.hosts[0];
        let active = || -> BTreeSet<_> {
            let all: Vec<Value> =
                h1.run(&format!("curl -fsS {}:9093/api/v2/alerts", h1.address())).json();
            all.iter().filter_map(|it| self.subject(&it["labels"], "alertname")).collect()
        };
        let expected: BTreeSet<_> = subjects.iter().map(|it| (*it).to_owned()).collect();
        wait_until("Alertmanager has the open alerts", seconds(20), active, |all| *all == expected);
    }
}
