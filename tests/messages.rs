//! Tests the messages with which commands and logs explain common mistakes.

use std::time::Duration;

use crate::harness::{Agent, Role, command, free_address, is_consul, until};

const LIMIT: Duration = Duration::from_mins(1);

/// Repeats a command at an agent until it prints this text. Returns its exit code and its output.
async fn until_printed(agent: &Agent, subcommand: &str, text: &str) -> (i32, String) {
    let address = format!("-http-addr={}:8500", agent.address());
    let probe = || async {
        Some(command(&[subcommand, &address], &[]).await).filter(|(_, out)| out.contains(text))
    };
    until(&format!("{subcommand} prints {text:?}"), LIMIT, probe).await.0
}

#[tokio::test]
async fn status_says_why_an_agent_has_not_joined() {
    if is_consul() {
        return;
    }
    let server = Agent::dev().await;
    let (first, own) = (server.address(), free_address());
    // A server's join list often includes its own address, and that one responds.
    let role = Role::Server { expect: 3, join: vec![own, first] };
    let mut agent = Agent::new("h2", own, &role, &[r#"datacenter = "east""#]);
    agent.start();
    let why = "the cluster is in datacenter \"dc1\", the joining agent in \"east\". Set \
               datacenter = \"dc1\" in that agent's configuration";
    let (code, out) = until_printed(&agent, "status", why).await;
    assert_eq!((code, out.lines().count()), (2, 2), "{out}");
    assert!(agent.logged("Set datacenter")[0].contains("WARN"));
    let refused = format!("host h2 ({own}) is refused: {why}");
    assert_eq!(until_printed(&server, "status", &refused).await.0, 1);

    agent.kill().await;
    let mut agent = Agent::new("h2", own, &Role::Client { join: vec![first] }, &[]);
    agent.start();
    for each in [&agent, &server] {
        until_printed(each, "status", "All is well").await;
    }
}

#[tokio::test]
async fn status_has_advice_for_a_wrong_key() {
    if is_consul() {
        return;
    }
    let server = Agent::dev_with(&[r#"encrypt = "cg8StVXbQJ0gPvMd9o7yrg==""#]).await;
    for (address, is_key) in [(server.address(), true), (free_address(), false)] {
        let role = Role::Client { join: vec![address] };
        let key = r#"encrypt = "AAECAwQFBgcICQoLDA0ODw==""#;
        let mut agent = Agent::new("h2", free_address(), &role, &[key]);
        agent.start();
        let (code, out) = until_printed(&agent, "status", "has not joined").await;
        assert_eq!((code, out.contains("the key of the cluster")), (2, is_key), "{out}");
    }
}

#[tokio::test]
async fn reload_names_the_options_that_it_does_not_apply() {
    if is_consul() {
        return;
    }
    let file = tempfile::Builder::new().suffix(".hcl").tempfile().unwrap();
    let at_start = r#"encrypt = "cg8StVXbQJ0gPvMd9o7yrg==" bootstrap = true"#;
    std::fs::write(&file, at_start).unwrap();
    let role = Role::Joining { join: Vec::new() };
    let mut agent = Agent::new("h1", free_address(), &role, &[]).with_file(file.path());
    agent.start();
    agent.wait_until_ready().await;
    let changed = r#"encrypt = "AAECAwQFBgcICQoLDA0ODw==" log_level = "warn" domain = "x"
        ports { dns = 8653 } autopilot { min_quorum = 3 }"#;
    let advice = "The keys of a cluster change only with \"portolan keyring\": encrypt\n\
        These changed options need a restart of the agent: domain, ports.dns\n\
        These options change only with \"portolan operator autopilot set-config\": autopilot.min_quorum\n";
    // A second reload still compares with the options of the start.
    for (text, advice) in [(changed, advice), (changed, advice), (at_start, "")] {
        std::fs::write(&file, text).unwrap();
        let printed = until_printed(&agent, "reload", "").await;
        assert_eq!(printed, (0, format!("Configuration reload triggered\n{advice}")));
        let reply = agent.http().put("/v1/agent/reload", "").await;
        assert_eq!((reply.status, reply.text().as_str()), (200, ""));
    }
    assert!(!agent.logged("need a restart of the agent: domain, ports.dns").is_empty());
}

#[tokio::test]
async fn a_member_that_was_replaced_under_its_name_is_listed_once() {
    if is_consul() {
        return;
    }
    let server = Agent::dev().await;
    let role = Role::Client { join: vec![server.address()] };
    let [mut old, mut new] = ["h2", "H2"].map(|name| Agent::new(name, free_address(), &role, &[]));
    old.start();
    old.wait_until_ready().await;
    old.kill().await;
    until_printed(&server, "members", "failed").await;
    new.start();
    let (_, out) = until_printed(&server, "members", "H2").await;
    assert!(!out.contains("h2"), "{out}");
    until_printed(&server, "status", "All is well").await;
}

#[tokio::test]
async fn a_sidecar_in_a_request_is_warned_about() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev().await;
    for (connect, warns) in [
        (r#""Connect": {"SidecarService": {}}"#, true),
        (r#""connect": {"sidecar_service": {"port": 1}}"#, true),
        (r#""Connect": {"SidecarService": null}"#, false),
    ] {
        let body = format!(r#"{{"Name": "web", {connect}}}"#);
        let reply = agent.http().put("/v1/agent/service/register", &body).await;
        let warning = reply.header("x-portolan-warning").unwrap_or_default();
        assert_eq!((reply.status, warning.contains("sidecar")), (200, warns), "{connect}");
    }
}

#[tokio::test]
async fn mistakes_of_new_users_lead_to_the_next_step() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev().await;
    let address = format!("{}:8500", agent.address());
    let stopped = format!("members -http-addr={}:8500", free_address());
    for (line, expected) in [
        (stopped.as_str(), "systemctl status portolan"),
        ("status --jsno", "Did you mean --json"),
        ("kv gte a", "kv get\"?"),
        ("force-leave nosuch", "portolan members"),
        ("health web", "portolan catalog instances NAME"),
        ("services health", "passing"),
        ("node rm h4", "needs the admin socket"),
        ("logs", "journalctl"),
        ("ps -a", "portolan compose ps"),
        ("exec web", "portolan compose exec"),
        ("agent -dve", "agent --help"),
        ("agent -dev -hcl=bogus=1", "portolan config reference"),
        (r#"agent -dev -hcl={"service":[{},{}]}"#, r#"name each block "services""#),
        ("agent -dev -encrypt=c2VjcmV0", "portolan keygen"),
        ("help status", "The exit code is made for monitoring"),
        ("kv get a b", "--help shows the flags"),
        ("validate", "portolan validate /etc/portolan"),
        ("maint -enable -service web", "portolan docker ls"),
        ("services deregister web", "--id=ID"),
        ("services register web", "--name=NAME"),
        ("session destroy x", "portolan session list"),
        ("cluster join x", "portolan cluster token"),
        ("docker -help", "SERVICE_CHECK_HTTP"),
        ("network create", "--help shows the arguments"),
        ("network create -help", "docker run --network"),
        ("network create shop --subnet 10.5.0.0/16", "Created network shop with 10.5.0.0/16"),
        ("health", "portolan network check"),
    ] {
        let args: Vec<_> = line.split(' ').collect();
        let (_, out) = command(&args, &[("CONSUL_HTTP_ADDR", &address)]).await;
        assert!(out.contains(expected), "{line}: {out}");
    }
}

#[tokio::test]
async fn status_says_at_once_why_a_new_check_fails() {
    if is_consul() {
        return;
    }
    let closed = free_address();
    let config = format!(
        r#"ports {{ https = 8501 }}
        service {{ name = "web" check {{ tcp = "{closed}:1" interval = "1s" }} }}"#
    );
    let mut agent = Agent::new("n1", free_address(), &Role::Dev, &[&config]);
    agent.start();
    // Until the agent listens, the command itself reports a refused connection.
    until_printed(&agent, "status", "service web on n1").await;
    let (code, out) = until_printed(&agent, "status", "connection refused").await;
    assert!(code == 2 && out.contains("service web on n1 is critical"), "{out}");
    assert_eq!(agent.logged("ports.https").len(), 1);
}

#[tokio::test]
async fn a_check_of_an_unknown_service_is_named_with_its_file() {
    if is_consul() {
        return;
    }
    let config = r#"check { name = "c" ttl = "5s" service_id = "nope" }"#;
    let mut agent = Agent::new("n1", free_address(), &Role::Dev, &[config]);
    agent.start();
    agent.wait_for_exit().await;
    let error = agent.logged("unknown service \"nope\"").pop().expect("an error");
    assert!(error.contains("definition \"c\" in "), "{error}");
}
