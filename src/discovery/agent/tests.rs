//! Tests of the whole agent with a catalog in memory.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::{CONTAINER_META, Check, CheckKind, CheckStatus, Node, Service};
use base::{limits, time};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::test_catalog::TestCatalog;
use super::{Agent, AgentError, CheckSpec, Options, ReplaceChecks, Scripts, changes};

/// An agent whose catalog is a [`TestCatalog`].
struct Host {
    agent: Agent,
    tasks: Tasks,
    catalog: Arc<Mutex<TestCatalog>>,
    /// Notified after each push.
    pushed: Arc<Notify>,
}

impl Host {
    fn start(dir: Option<PathBuf>) -> Self {
        let node = Node { name: "n1".to_owned(), ..Node::default() };
        let output_interval = Duration::from_mins(5);
        let tasks = Tasks::new();
        let scripts = Scripts::On;
        let options = Options { node, dir, output_interval, scripts, ..Options::default() };
        let agent = Agent::load(options, None, &tasks).unwrap();
        let catalog = Arc::<Mutex<TestCatalog>>::default();
        let (state, shared_catalog) = (Arc::clone(&agent.state), Arc::clone(&catalog));
        let pushed = Arc::new(Notify::new());
        let notify = Arc::clone(&pushed);
        tasks.spawn(async move {
            loop {
                state.push_requested().await;
                let pushes = state.registry().take_pushes(time::now(), 100);
                let generation = state.registry().generation;
                shared_catalog.lock().take(pushes);
                state.push_attempted(generation);
                notify.notify_one();
            }
        });
        tasks.spawn(changes::reap(agent.clone(), tasks.shutdown()));
        Self { agent, tasks, catalog, pushed }
    }

    async fn register(&self, checks: Vec<CheckSpec>) {
        let service = Service { name: "web".to_owned(), ..Service::default() };
        self.agent.register_service(service, checks, ReplaceChecks::No).await.unwrap();
    }

    async fn set_status(&self, status: CheckStatus, output: &str) {
        self.agent.update_ttl("service:web", status, output.to_owned()).await.unwrap();
    }

    fn result(&self, id: &str) -> (CheckStatus, String) {
        let check = Arc::clone(&self.agent.checks()[id]);
        (check.status.clone(), check.output.clone())
    }

    fn commands(&self) -> usize {
        self.catalog.lock().commands
    }
}

fn ttl(seconds: u64) -> CheckSpec {
    let mut spec = CheckSpec::default();
    spec.check.kind = CheckKind::Ttl;
    spec.check.definition.ttl_ms = seconds * 1000;
    spec
}

/// Waits until `seconds` have passed since `start`.
async fn at(start: Instant, seconds: f64) {
    sleep_until(start + Duration::from_secs_f64(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn a_ttl_check_without_a_renewal_expires() {
    let host = Host::start(None);
    let start = time::now();
    host.register(vec![ttl(10)]).await;
    assert_eq!(time::now(), start, "the registration does not wait longer than the push takes");
    assert_eq!(host.result("service:web"), (CheckStatus::Critical, String::new()));
    at(start, 5.0).await;
    host.set_status(CheckStatus::Passing, "fine").await;
    at(start, 14.9).await;
    assert_eq!(host.result("service:web").0, CheckStatus::Passing);
    at(start, 15.1).await;
    let expired = "TTL expired (last output before timeout follows): fine".to_owned();
    assert_eq!(host.result("service:web"), (CheckStatus::Critical, expired));
    host.set_status(CheckStatus::Warning, "so so").await;
    at(start, 25.0).await;
    assert_eq!(host.result("service:web").0, CheckStatus::Warning);
    at(start, 25.2).await;
    assert_eq!(host.result("service:web").0, CheckStatus::Critical);
    let at_catalog = host.catalog.lock().checks["service:web"].status.clone();
    assert_eq!(at_catalog, CheckStatus::Critical);
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_registration_renews_the_ttl_and_pushes_nothing() {
    let host = Host::start(None);
    let start = time::now();
    host.register(vec![ttl(10)]).await;
    host.set_status(CheckStatus::Passing, "fine").await;
    at(start, 9.0).await;
    let commands = host.commands();
    host.register(vec![ttl(10)]).await;
    assert_eq!(host.result("service:web"), (CheckStatus::Passing, "fine".to_owned()));
    at(start, 18.9).await;
    assert_eq!(host.result("service:web").0, CheckStatus::Passing);
    assert_eq!(host.commands(), commands);
    at(start, 19.1).await;
    assert_eq!(host.result("service:web").0, CheckStatus::Critical);
}

#[tokio::test(start_paused = true)]
async fn a_removed_check_does_not_expire() {
    let host = Host::start(None);
    host.register(vec![ttl(10)]).await;
    host.agent.deregister_check("service:web").await.unwrap();
    let commands = host.commands();
    sleep(Duration::from_mins(1)).await;
    assert_eq!((host.agent.checks().len(), host.commands()), (0, commands));
    assert_eq!(
        host.tasks.stop(Duration::from_secs(5)).await,
        1,
        "only the task of this test still runs"
    );
}

#[tokio::test]
async fn registrations_and_ttl_results_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Host::start(Some(dir.path().to_owned()));
    let host = open();
    host.register(vec![ttl(60)]).await;
    host.set_status(CheckStatus::Passing, "fine").await;
    host.agent.maintenance(None, Some("paint".to_owned())).await.unwrap();
    drop(host);

    let host = open();
    assert_eq!(host.result("service:web"), (CheckStatus::Passing, "fine".to_owned()));
    assert_eq!(host.agent.checks()["_node_maintenance"].notes, "paint");
    host.agent.deregister_service("web").await.unwrap();
    host.agent.maintenance(None, None).await.unwrap();
    drop(host);

    let host = open();
    assert_eq!((host.agent.services().len(), host.agent.checks().len()), (0, 0));
}

#[tokio::test]
async fn a_healthy_container_stays_passing_after_a_crash_before_its_first_result() {
    let never = super::TTL_NEVER_MS / 1000;
    for (meta, seconds, expected) in [
        (CONTAINER_META, never, CheckStatus::Passing),
        (CONTAINER_META, 60, CheckStatus::Critical),
        ("other", never, CheckStatus::Critical),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let host = Host::start(Some(dir.path().to_owned()));
        let mut check = ttl(seconds);
        check.check.status = CheckStatus::Passing;
        let mut service = Service { name: "web".to_owned(), ..Service::default() };
        service.meta.insert(meta.to_owned(), "c1".to_owned());
        host.agent.register_service(service, vec![check], ReplaceChecks::No).await.unwrap();
        drop(host);

        let host = Host::start(Some(dir.path().to_owned()));
        assert_eq!(host.result("service:web").0, expected, "{meta}, {seconds} s");
    }
}

/// Changes a check so that it comes from a configuration file and has this name.
fn of_file(mut spec: CheckSpec, name: &str) -> CheckSpec {
    spec.from_file = true;
    name.clone_into(&mut spec.check.name);
    spec
}

#[tokio::test]
async fn a_reload_removes_only_checks_from_files() {
    let dir = tempfile::tempdir().unwrap();
    let host = Host::start(Some(dir.path().to_owned()));
    let configure = async |host: &Host, own: Vec<CheckSpec>, alone: &[&str]| {
        let service = Service { name: "web".to_owned(), ..Service::default() };
        let alone = alone.iter().map(|name| {
            let mut spec = of_file(ttl(60), name);
            spec.check.service_id = "web".to_owned();
            spec
        });
        host.agent.configure(vec![(service, own)], alone.collect()).await.unwrap();
    };
    let ids = |host: &Host| host.agent.checks().into_keys().collect::<Vec<_>>();
    // The service is registered over HTTP first, and later by a configuration file.
    host.register(vec![ttl(60)]).await;
    let mut theirs = ttl(60);
    (theirs.check.name, theirs.check.service_id) = ("theirs".to_owned(), "web".to_owned());
    host.agent.register_check(theirs).await.unwrap();
    host.agent.maintenance(Some("web"), Some("paint".to_owned())).await.unwrap();
    let own = vec![of_file(ttl(60), "one"), of_file(ttl(60), "two")];
    configure(&host, own, &["alone", "other"]).await;
    let kept = ["_service_maintenance:web", "service:web", "theirs"];
    let all = ["alone", "other", "service:web:1", "service:web:2"];
    let mut expected = [&kept[..], &all[..]].concat();
    expected.sort_unstable();
    assert_eq!(ids(&host), expected);
    let passing = (CheckStatus::Passing, "fine".to_owned());
    host.agent.update_ttl("alone", passing.0.clone(), passing.1.clone()).await.unwrap();
    drop(host);

    let host = Host::start(Some(dir.path().to_owned()));
    configure(&host, Vec::new(), &["alone"]).await;
    assert_eq!(ids(&host), [&kept[..1], &["alone"], &kept[1..]].concat());
    assert_eq!(host.result("alone"), passing, "a check that stays keeps its result");
}

#[tokio::test]
async fn a_loaded_check_is_critical_until_it_passes() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Host::start(Some(dir.path().to_owned()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut check = CheckSpec::default();
    (check.check.kind, check.check.status) = (CheckKind::Tcp, CheckStatus::Passing);
    check.check.definition.tcp = listener.local_addr().unwrap().to_string();
    check.check.definition.interval_ms = 3_600_000;
    let of_file = of_file(check.clone(), "of a file");
    let ttl_check =
        CheckSpec { check: Check { status: CheckStatus::Passing, ..ttl(60).check }, ..ttl(60) };
    let host = open();
    host.register(vec![check, of_file, ttl_check]).await;
    let statuses = |host: &Host| {
        let checks = host.agent.checks();
        checks.values().map(|check| check.status.clone()).collect::<Vec<_>>()
    };
    assert_eq!(statuses(&host), [CheckStatus::Passing, CheckStatus::Passing, CheckStatus::Passing]);
    drop(host);

    let host = open();
    let critical = CheckStatus::Critical;
    assert_eq!(statuses(&host), [critical.clone(), CheckStatus::Passing, critical]);
    // The check runs at once, although its interval is an hour.
    while host.result("service:web:1").0 != CheckStatus::Passing {
        tokio::task::yield_now().await;
    }
}

fn alias(service: &str) -> CheckSpec {
    let mut spec = CheckSpec::default();
    spec.check.name = format!("alias of {service}");
    spec.check.kind = CheckKind::Alias;
    service.clone_into(&mut spec.how.alias_service);
    spec
}

/// Waits until a check has this result.
async fn seen(host: &Host, id: &str, status: CheckStatus, output: &str) {
    let wanted = (status, output.to_owned());
    while host.result(id) != wanted {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_alias_check_follows_at_once() {
    use CheckStatus::{Critical, Passing, Warning};
    let host = Host::start(None);
    let start = time::now();
    host.agent.register_check(alias("web")).await.unwrap();
    let gone = "Service web could not be found on node ";
    seen(&host, "alias of web", Critical, gone).await;
    host.register(vec![ttl(3600)]).await;
    let failing = |why: &str| format!("Aliased check \"Service 'web' check\" failing: {why}");
    seen(&host, "alias of web", Critical, &failing("")).await;
    host.set_status(Passing, "fine").await;
    seen(&host, "alias of web", Passing, "All checks passing.").await;
    host.set_status(Warning, "so so").await;
    seen(&host, "alias of web", Warning, &failing("so so")).await;
    host.agent.maintenance(None, Some(String::new())).await.unwrap();
    let maintained = "Aliased check \"Node Maintenance Mode\" failing: ";
    seen(&host, "alias of web", Critical, maintained).await;
    host.agent.maintenance(None, None).await.unwrap();
    seen(&host, "alias of web", Warning, &failing("so so")).await;
    host.agent.deregister_service("web").await.unwrap();
    seen(&host, "alias of web", Critical, gone).await;
    assert!(time::now() - start < Duration::from_secs(1), "nothing is polled");
    let pushed_check = host.catalog.lock().checks["alias of web"].status.clone();
    assert_eq!(pushed_check, Critical, "the catalog is updated too");
    host.agent.deregister_check("alias of web").await.unwrap();
    assert_eq!(host.agent.checks().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn alias_checks_of_each_other_settle() {
    let host = Host::start(None);
    for (own, other) in [("a", "b"), ("b", "a")] {
        let service = Service { name: own.to_owned(), ..Service::default() };
        let checks = vec![alias(other)];
        host.agent.register_service(service, checks, ReplaceChecks::No).await.unwrap();
    }
    sleep(Duration::from_secs(10)).await;
    let rest = host.result("service:a");
    assert_eq!(rest.0, CheckStatus::Critical);
    assert!(rest.1.len() <= limits::CHECK_OUTPUT_BYTES_MAX, "{} bytes", rest.1.len());
    sleep(Duration::from_secs(10)).await;
    assert_eq!(host.result("service:a"), rest);
}

fn script(from_file: bool) -> CheckSpec {
    let mut spec = CheckSpec { from_file, ..CheckSpec::default() };
    spec.check.name = format!("from a file: {from_file}");
    spec.check.kind = CheckKind::Script;
    spec.how.args = vec!["true".to_owned()];
    spec
}

#[tokio::test]
async fn a_stored_program_does_not_run_if_it_is_no_longer_allowed() {
    let dir = tempfile::tempdir().unwrap();
    let host = Host::start(Some(dir.path().to_owned()));
    host.agent.register_check(script(true)).await.unwrap();
    host.agent.register_check(script(false)).await.unwrap();
    drop(host);
    for (scripts, left) in [(Scripts::FromFiles, 1), (Scripts::On, 1), (Scripts::Off, 0)] {
        let options = Options { dir: Some(dir.path().to_owned()), scripts, ..Options::default() };
        let agent = Agent::load(options, None, &Tasks::new()).unwrap();
        assert_eq!(agent.checks().len(), left, "{scripts:?}");
        let network = agent.register_check(script(false)).await;
        assert_eq!(network.is_ok(), scripts == Scripts::On, "{scripts:?}");
        if scripts == Scripts::On {
            agent.deregister_check("from a file: false").await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn outputs_are_truncated_or_discarded() {
    let host = Host::start(None);
    host.agent.state.registry().output_max = 4;
    host.register(vec![ttl(3600)]).await;
    host.set_status(CheckStatus::Passing, "a long story").await;
    let cut = "a lo ... (captured 4 of 12 bytes)".to_owned();
    assert_eq!(host.result("service:web"), (CheckStatus::Passing, cut));
    host.agent.discard_output(true);
    host.set_status(CheckStatus::Warning, "a long story").await;
    assert_eq!(host.result("service:web"), (CheckStatus::Warning, String::new()));
}

#[tokio::test]
async fn only_changes_of_services_are_notified() {
    let host = Host::start(None);
    host.register(vec![ttl(60)]).await;
    let mut changes = host.agent.service_changes();
    assert!(!changes.has_changed().unwrap());
    host.set_status(CheckStatus::Passing, "fine").await;
    host.register(vec![ttl(60)]).await;
    assert!(
        !changes.has_changed().unwrap(),
        "a result and an unchanged registration are no change"
    );
    let other = Service { name: "web".to_owned(), port: 1, ..Service::default() };
    host.agent.register_service(other, Vec::new(), ReplaceChecks::No).await.unwrap();
    changes.changed().await.unwrap();
    assert_eq!(host.agent.service("web").map(|service| service.port), Some(1));
    host.agent.deregister_service("web").await.unwrap();
    changes.changed().await.unwrap();
    assert!(host.agent.service("web").is_none());
}

#[tokio::test]
async fn maintenance_adds_and_removes_a_check() {
    let host = Host::start(None);
    let unknown = Err(AgentError::UnknownService("web".to_owned()));
    assert_eq!(host.agent.maintenance(Some("web"), None).await, unknown);
    host.register(Vec::new()).await;
    for reason in ["first", "second"] {
        host.agent.maintenance(Some("web"), Some(reason.to_owned())).await.unwrap();
        let pushed_check = host.catalog.lock().checks["_service_maintenance:web"].clone();
        assert_eq!(
            (pushed_check.status, pushed_check.notes.as_str()),
            (CheckStatus::Critical, "first")
        );
    }
    for _ in 0..2 {
        host.agent.maintenance(Some("web"), None).await.unwrap();
        assert_eq!(host.catalog.lock().checks.len(), 0);
    }
}

#[tokio::test]
async fn unknown_ids_are_errors() {
    let host = Host::start(None);
    let agent = &host.agent;
    let service = Err(AgentError::UnknownService("x".to_owned()));
    let check = Err(AgentError::UnknownCheck("x".to_owned()));
    let no_ttl = Err(AgentError::NoTtl("x".to_owned()));
    assert_eq!(agent.deregister_service("x").await, service);
    assert_eq!(agent.deregister_check("x").await, check);
    assert_eq!(agent.update_ttl("x", CheckStatus::Passing, String::new()).await, no_ttl);
    let mut orphan = ttl(10);
    orphan.check.service_id = "x".to_owned();
    assert_eq!(agent.register_check(orphan).await, service);
}

#[tokio::test(start_paused = true)]
async fn a_service_that_is_critical_for_too_long_is_removed() {
    let host = Host::start(None);
    let start = time::now();
    let mut check = ttl(3600);
    check.check.definition.deregister_after_ms = 1; // raised to a minute
    host.register(vec![check]).await;
    at(start, 59.0).await;
    assert_eq!(host.agent.services().len(), 1);
    at(start, 95.0).await;
    assert_eq!(host.agent.services().len(), 0);
    assert_eq!(host.catalog.lock().services.len(), 0);
}

#[tokio::test]
async fn the_result_of_a_check_reaches_the_catalog() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = Host::start(None);
    let mut check = CheckSpec::default();
    check.check.kind = CheckKind::Tcp;
    check.check.definition.tcp = listener.local_addr().unwrap().to_string();
    check.check.definition.interval_ms = 1; // raised to a second
    host.register(vec![check]).await;
    let passes =
        |catalog: &TestCatalog| catalog.checks["service:web"].status == CheckStatus::Passing;
    while !passes(&host.catalog.lock()) {
        host.pushed.notified().await;
    }
    let shown = Arc::clone(&host.agent.checks()["service:web"]);
    let shows = base::model::CheckDefinition { interval_ms: 1, ..Default::default() };
    assert_eq!(shown.definition, shows);
}

#[tokio::test(start_paused = true)]
async fn without_an_answer_of_the_catalog_a_registration_returns_after_a_second() {
    let tasks = Tasks::new();
    let node = Node { name: "n1".to_owned(), ..Node::default() };
    let agent = Agent::load(Options { node, ..Options::default() }, None, &tasks).unwrap();
    let start = time::now();
    let service = Service { name: "web".to_owned(), ..Service::default() };
    agent.register_service(service, Vec::new(), ReplaceChecks::No).await.unwrap();
    assert_eq!(agent.services().len(), 1);
    let waited = time::now() - start;
    assert!(waited >= Duration::from_secs(1) && waited < Duration::from_secs(2), "{waited:?}");
}
