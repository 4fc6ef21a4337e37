//! Tests the automatic registration of containers, with an agent that watches a simulated Docker
//! Engine.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::harness::{
    Agent, Container, Engine, Http, Role, free_address, is_consul, report_time, setting, until,
};

const LIMIT: Duration = Duration::from_secs(30);
/// How soon a container must be registered after its start, and deregistered after its end.
const IMMEDIATE_LIMIT: Duration = Duration::from_millis(200);

/// The option that enables the registration.
const REGISTER: &str = "docker { register = true }";

/// Starts a server with a data folder that watches this Engine.
async fn server(engine: &Engine) -> Agent {
    let role = Role::Server { expect: 1, join: Vec::new() };
    let agent = Agent::new("h1", free_address(), &role, &[REGISTER]);
    let mut agent = agent.with_variable("DOCKER_HOST", engine.address());
    agent.start();
    agent.wait_until_ready().await;
    let log = || async { agent.log().contains("following the Docker Engine").then_some(()) };
    until("the agent follows the Engine", LIMIT, log).await;
    agent
}

fn container(name: &str, port: u16, variables: &[&str]) -> Container {
    Container {
        name: name.to_owned(),
        variables: variables.iter().map(|&variable| variable.to_owned()).collect(),
        ports: vec![(80, port)],
        ..Container::default()
    }
}

/// The ports of the passing instances of a service.
async fn ports(http: &Http, service: &str) -> Vec<u64> {
    let reply = http.get(&format!("/v1/health/service/{service}?passing")).await;
    let instances = reply.json();
    let instances = instances.as_array().into_iter().flatten();
    instances.filter_map(|instance| instance["Service"]["Port"].as_u64()).collect()
}

async fn until_ports(http: &Http, service: &str, want: &[u64]) -> Duration {
    let probe = || async { (ports(http, service).await == want).then_some(()) };
    until(&format!("{service} has the ports {want:?}"), LIMIT, probe).await.1
}

#[tokio::test]
async fn a_container_is_a_service_while_it_runs() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let server = server(&engine).await;
    let http = server.http();
    let web = container("web-1", 32768, &["SERVICE_NAME=web", "SERVICE_TAGS=a,b"]);
    engine.put(&web, "start");
    report_time(
        "the container was registered",
        until_ports(&http, "web", &[32768]).await,
        IMMEDIATE_LIMIT,
    );
    let service = &http.get("/v1/catalog/service/web").await.json()[0];
    assert_eq!(service["ServiceTags"], json!(["a", "b"]));
    assert_eq!(service["ServiceID"], "docker:web-1:80");

    // After a restart, the container has a different host port.
    engine.end(&web);
    report_time(
        "the container was deregistered",
        until_ports(&http, "web", &[]).await,
        IMMEDIATE_LIMIT,
    );
    engine.put(&Container { ports: vec![(80, 32769)], ..web.clone() }, "start");
    until_ports(&http, "web", &[32769]).await;

    // The service has the status of Docker's health check.
    let starting = Container { health: Some("starting"), ..container("db", 5432, &[]) };
    engine.put(&starting, "start");
    let known =
        || async { (http.get("/v1/catalog/service/app").await.text() != "[]").then_some(()) };
    until("a starting container is registered", LIMIT, known).await;
    assert_eq!(ports(&http, "app").await, Vec::<u64>::new());
    let healthy = Container { health: Some("healthy"), ..starting };
    engine.put(&healthy, "health_status: healthy");
    report_time(
        "the health status was updated",
        until_ports(&http, "app", &[5432]).await,
        IMMEDIATE_LIMIT,
    );
}

#[tokio::test]
async fn a_restarted_agent_reconciles_containers_without_a_gap() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let mut server = server(&engine).await;
    let http = server.http();
    let (stays, ends) =
        (container("stays", 1, &["SERVICE_NAME=a"]), container("ends", 2, &["SERVICE_NAME=b"]));
    let healthy =
        Container { health: Some("healthy"), ..container("healthy", 3, &["SERVICE_NAME=c"]) };
    for one in [&stays, &ends, &healthy] {
        engine.put(one, "start");
    }
    for (name, port) in [("a", 1), ("b", 2), ("c", 3)] {
        until_ports(&http, name, &[port]).await;
    }
    let index = |reply: Value| reply[0]["Service"]["ModifyIndex"].as_u64();
    let before = index(http.get("/v1/health/service/a").await.json());
    server.kill().await;
    engine.end(&ends); // the agent misses this event
    server.start();
    server.wait_until_ready().await;
    until_ports(&http, "b", &[]).await;
    for (name, port) in [("a", 1), ("c", 3)] {
        assert_eq!(ports(&http, name).await, [port], "{name} is registered exactly once");
    }
    assert_eq!(
        index(http.get("/v1/health/service/a").await.json()),
        before,
        "the service was not rewritten"
    );
}

#[tokio::test]
async fn a_container_stays_in_maintenance_when_it_restarts() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let server = server(&engine).await;
    let http = server.http();
    let web = container("web-1", 1, &["SERVICE_NAME=web"]);
    engine.put(&web, "start");
    until_ports(&http, "web", &[1]).await;
    let maintenance = "/v1/agent/service/maintenance/docker:web-1:80";
    http.put_ok(&format!("{maintenance}?enable=true&reason=disk"), "").await;
    until_ports(&http, "web", &[]).await;

    let registered = async |wanted: bool| {
        let probe = || async {
            let services = http.get("/v1/catalog/service/web").await.json();
            (services.as_array().is_some_and(Vec::is_empty) != wanted).then_some(())
        };
        until(&format!("registered: {wanted}"), LIMIT, probe).await;
    };
    engine.end(&web);
    registered(false).await;
    engine.put(&web, "start");
    registered(true).await;
    let checks = http.get("/v1/health/checks/web").await.json();
    assert_eq!(checks[0]["Notes"], "disk", "{checks}");
    assert_eq!(ports(&http, "web").await, Vec::<u64>::new());

    // Once maintenance is disabled, the next restart does not enable it again.
    http.put_ok(&format!("{maintenance}?enable=false"), "").await;
    until_ports(&http, "web", &[1]).await;
    engine.end(&web);
    registered(false).await;
    engine.put(&web, "start");
    until_ports(&http, "web", &[1]).await;
}

/// The second of two containers that want the same id gets it when the first one ends.
#[tokio::test]
async fn a_container_keeps_its_id_until_it_ends() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let server = server(&engine).await;
    let http = server.http();
    let [first, second] = [("first", 1), ("second", 2)]
        .map(|(name, port)| container(name, port, &["SERVICE_ID=x", "SERVICE_NAME=web"]));
    engine.put(&first, "start");
    until_ports(&http, "web", &[1]).await;
    engine.put(&second, "start");
    let log = || async { server.log().contains("another container has a service").then_some(()) };
    until("the clash is logged", LIMIT, log).await;
    assert_eq!(ports(&http, "web").await, [1]);
    engine.end(&first);
    assert!(
        until_ports(&http, "web", &[2]).await < Duration::from_secs(5),
        "the id was taken over too late"
    );
}

/// Containers can keep running while their Engine is down.
#[tokio::test]
async fn without_an_engine_a_container_is_gone_when_its_process_ends() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let server = server(&engine).await;
    let http = server.http();
    let mut child = tokio::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    let web = container("web", 1, &["SERVICE_NAME=web"]);
    engine.put(&Container { process: child.id(), ..web }, "start");
    until_ports(&http, "web", &[1]).await;
    drop(engine);
    let log = || async { server.log().contains("cannot follow the Docker").then_some(()) };
    until("the loss of the Engine is logged", LIMIT, log).await;
    assert_eq!(ports(&http, "web").await, [1]);
    child.kill().await.expect("the process is running");
    until_ports(&http, "web", &[]).await;
}

#[tokio::test]
async fn services_of_registrator_are_taken_over() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let role = Role::Server { expect: 1, join: Vec::new() };
    let agent = Agent::new("h1", free_address(), &role, &[]);
    let mut agent = agent.with_variable("DOCKER_HOST", engine.address());
    agent.start();
    agent.wait_until_ready().await;
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("a name");
    let left = json!({"ID": format!("{}:web:80", host.trim()), "Name": "app", "Port": 1});
    agent.http().put_ok("/v1/agent/service/register", &left.to_string()).await;
    agent.terminate();
    assert!(agent.wait_for_exit().await.success());
    let mut agent = agent.with_fragment(r#"docker { register = true naming = "registrator" }"#);
    engine.put(&container("web", 2, &[]), "start");
    agent.start();
    agent.wait_until_ready().await;
    until_ports(&agent.http(), "app", &[2]).await;
}

/// With `PORTOLAN_CONTAINERS`, twelve hosts start that many containers together. All must be
/// registered within ten seconds, although all hosts and Engines share this machine. `make
/// containers` does this with 5,000 and the release program.
#[tokio::test]
async fn five_hundred_containers_start_at_once() {
    if is_consul() {
        return;
    }
    let wanted = setting("PORTOLAN_CONTAINERS").map(|text| text.parse().expect("a number"));
    let (count, hosts) = wanted.map_or((500, 1), |count| (count, 12));
    let engines: Vec<Engine> = (0..hosts).map(|_| Engine::start()).collect();
    let server = server(&engines[0]).await;
    let mut agents = Vec::new();
    for (number, engine) in engines.iter().enumerate().skip(1) {
        let role = Role::Client { join: vec![server.address()] };
        let agent = Agent::new(&format!("a{number}"), free_address(), &role, &[REGISTER]);
        let mut agent = agent.with_variable("DOCKER_HOST", engine.address());
        agent.start();
        agents.push(agent);
    }
    for agent in &mut agents {
        agent.wait_until_ready().await;
    }
    let http = server.http();
    let began = Instant::now();
    for number in 0..count {
        let name = format!("c{number}");
        let port = 10_000 + u16::try_from(number).expect("the number fits the type");
        engines[number % hosts].put(&container(&name, port, &["SERVICE_NAME=many"]), "start");
    }
    let probe = || async {
        sleep(Duration::from_millis(100)).await; // the list is long, and costs the agents time
        (ports(&http, "many").await.len() == count).then_some(())
    };
    until("all containers are registered", LIMIT * 2, probe).await;
    let what = format!("{count} containers on {hosts} hosts");
    report_time(&what, began.elapsed(), Duration::from_secs(10));
}

#[tokio::test]
async fn containers_are_forgotten_when_the_option_is_off() {
    if is_consul() {
        return;
    }
    let engine = Engine::start();
    let mut server = server(&engine).await;
    engine.put(&container("web", 1, &["SERVICE_NAME=web"]), "start");
    until_ports(&server.http(), "web", &[1]).await;
    server.terminate();
    assert!(server.wait_for_exit().await.success());
    let mut server = server.with_fragment("docker { register = false }");
    server.start();
    server.wait_until_ready().await;
    until_ports(&server.http(), "web", &[]).await;
}
