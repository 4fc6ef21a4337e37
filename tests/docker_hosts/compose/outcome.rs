//! A deployment has one outcome: for the library, the command, the page and `status`.

use deploy::{AdminSocket, Decider, Finished, Fleet, Sent, Up, UpOptions};
use fleet_types::outcome::Outcome;
use reqwest::header::{COOKIE, SET_COOKIE};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::fleet::Project;
use super::web::socket_of;
use crate::docker_hosts::harness::{Host, seconds, wait_until};
use crate::harness::Web;

/// A service whose health check is `check`, with further keys.
fn file(check: &str, more: &str) -> String {
    format!(
        "
services:
  web:
    image: box:1
    command: sh -c 'echo the log of web; exec httpd -f'
    init: true
    healthcheck: {{test: '{check}', interval: 1s, retries: 1}}
    {more}
"
    )
}

/// Runs on the host of `one_host`.
pub(super) fn all_clients_have_the_same_outcome(host: &Host) {
    let shop = Project::new(host, "shop", &file("true", ""));
    shop.wait_for("compose up --dry-run", seconds(60));
    let clients = Clients::new(&socket_of(host));
    clients.agree(&shop, 1, None);

    shop.write("compose.yaml", &file("false", ""));
    let rolled_back = "shop-web-1 on h1 is unhealthy, so the update of web was rolled back";
    clients.agree(&shop, 2, Some(rolled_back));
    // The earlier version runs, so this is only a warning, until somebody accepts that version.
    shop.wait_for("portolan status || [ $? = 1 ]", seconds(60));
    shop.fails("portolan status", &["WARNING   the deployment of version 2 of shop has failed"]);
    shop.shell("compose rollback");
    shop.wait_for("portolan status", seconds(60));

    let sick = Project::new(host, "sick", &file("false", ""));
    let finished = clients.agree(&sick, 1, Some("sick-web-1 on h1 is unhealthy"));
    assert!(finished.logs.0["sick-web-1"].concat().contains("the log of web"), "{finished:?}");

    // The fleet keeps trying. When that helps, the outcome stays, but is no longer reported.
    let constraint = "deploy: {placement: {constraints: [node.labels.gpu == yes]}}";
    let late = Project::new(host, "late", &file("true", constraint));
    let outcome = clients.deploy(&late).outcome;
    assert_eq!(last_deployment(&late)["State"], "failed", "{outcome:?}");
    late.shell("portolan node label h1 gpu=yes");
    late.wait_for("{ portolan status -json || true; } | grep failed_earlier", seconds(60));
    assert!(!late.try_shell("portolan status").contains("of late has failed"));
    late.shell(r#"compose history --format json | grep '"Outcome":"failed"'"#);
    late.shell("compose history | grep 'current .*its deployment failed at first: late-web-1 has no place'");

    // A later failure is reported, but a version that has run well stays a good one.
    let check = "test ! -e /sick";
    let good = Project::new(host, "good", &file(check, "container_name: front"));
    good.shell("compose up -d --wait; docker exec front touch /sick");
    good.wait_for("compose ps | grep unhealthy", seconds(60));
    good.fails("compose up -d --wait", &["front on h1 is unhealthy"]);
    assert_eq!(last_deployment(&good)["State"], "failed");
    assert!(!good.shell("compose history; compose history --format json").contains("fail"));
    good.shell("compose down");

    good.write("compose.yaml", &file("false", "container_name: front"));
    good.fails("compose up -d --wait", &["front on h1 is unhealthy"]);
    good.shell("compose history | grep -F 'front on h1 is unhealthy (service web)'");
    good.shell(
        r#"compose history --format json | grep -F '"FailedServices":["web"]'; compose down"#,
    );
}

/// The library's connection, and a browser of the web interface.
struct Clients {
    runtime: Runtime,
    fleet: Fleet,
    web: Web,
    cookie: String,
}

impl Clients {
    fn new(address: &str) -> Self {
        let (runtime, web) = (Runtime::new().unwrap(), Web::start(address));
        let socket = AdminSocket::new(address.strip_prefix("unix://").unwrap()).unwrap();
        let answer = runtime.block_on(async { browser().get(&web.link).send().await }).unwrap();
        let cookie = answer.headers()[SET_COOKIE].to_str().unwrap().split(';').next().unwrap();
        let fleet = runtime.block_on(async { Fleet::new(socket, false) });
        Self { fleet, cookie: cookie.to_owned(), runtime, web }
    }

    /// Deploys a version through the library, and then again with the command. Both must end with `failure`, and
    /// the page and `status` must show that each time.
    fn agree(&self, project: &Project<'_>, version: u64, failure: Option<&str>) -> Finished {
        let finished = self.deploy(project);
        let reasons: Vec<_> =
            finished.outcome.obstacles().iter().map(ToString::to_string).collect();
        assert_eq!(reasons, Vec::from_iter(failure));
        assert_eq!(finished.outcome == Outcome::Succeeded, failure.is_none());
        assert_eq!(finished.decider, Decider::Controller);
        self.assert_shown(project, version, failure);

        let command = project.try_shell("compose up -d --wait");
        let errors = command.stderr.lines().filter_map(|line| line.strip_prefix("Error: "));
        assert_eq!(errors.collect::<Vec<_>>(), reasons, "{command:?}");
        assert_eq!(command.status.code(), Some(i32::from(failure.is_some())), "{command:?}");
        self.assert_shown(project, version, failure);
        finished
    }

    /// What `up -d --wait` does, without the command line.
    fn deploy(&self, project: &Project<'_>) -> Finished {
        let options = compose::Options { current_dir: project.folder(), ..Default::default() };
        let files = compose::load(&options).unwrap();
        let options =
            UpOptions { needs_health: true, wait_seconds: Some(120), ..Default::default() };
        let up = Up::new(&files, options).unwrap();
        self.runtime.block_on(Box::pin(async {
            let Sent::Stored(pending) = up.send(&self.fleet, &|_| ()).await.unwrap() else {
                panic!("this is no dry run");
            };
            pending.follow(|_, _| Ok(())).await.unwrap()
        }))
    }

    fn assert_shown(&self, project: &Project<'_>, version: u64, failure: Option<&str>) {
        let (name, word) = (project.name, if failure.is_some() { "failed" } else { "succeeded" });
        let stored = json!({"Project": name, "Version": version, "State": word, "Reason": failure});
        assert_eq!(last_deployment(project), stored);
        let sentence = format!("the deployment of version {version} of {name} has failed: ");
        let status = project.try_shell("portolan status").stdout;
        let newest = format!(">{word}</span>");
        let history = format!("project?name={name}&view=history");
        // The pages come from a copy of the records, which may lag for a moment.
        wait_until(
            "the history shows the outcome",
            seconds(30),
            || self.page(&history),
            |page| first_cell(page, "Outcome").contains(&newest),
        );
        for text in [status, self.page(&format!("project?name={name}"))] {
            let reason = text.split_once(&sentence).map(|(_, rest)| rest.split(['<', '\n']).next());
            assert_eq!(reason.flatten(), failure, "{text}");
        }
    }

    fn page(&self, page: &str) -> String {
        let request = browser().get(self.web.url(page)).header(COOKIE, &self.cookie);
        self.runtime.block_on(async { request.send().await?.text().await }).unwrap()
    }
}

fn browser() -> reqwest::Client {
    base::http_client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap()
}

/// The HTML of a column's first cell.
fn first_cell<'a>(page: &'a str, column: &str) -> &'a str {
    let rest = page.split_once(&format!("<td data-name=\"{column}\">")).unwrap_or_default().1;
    rest.split_once("</td>").unwrap_or_default().0
}

/// What `status -json` has of a project.
fn last_deployment(project: &Project<'_>) -> Value {
    let report: Value = project.try_shell("portolan status -json").json();
    let mut all = report["Deployments"].as_array().unwrap().iter();
    all.find(|deployment| deployment["Project"] == project.name).unwrap().clone()
}
