//! Tests how clients reach an agent: through Unix sockets, at addresses that appear later, and
//! through a proxy.

use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use hickory_proto::rr::RecordType;
use tokio::net::TcpStream;

use crate::harness::{
    Agent, Http, Role, Transport, command, dns_query, free_address, is_consul, on_network, skip,
    until,
};

const LIMIT: Duration = Duration::from_secs(30);

async fn until_logged(agent: &Agent, text: &str) {
    until(text, LIMIT, || async { agent.logged(text).pop() }).await;
}

#[tokio::test]
async fn commands_and_watches_use_a_unix_socket() {
    let folder = tempfile::tempdir().expect("a folder");
    let (socket, seen) = (folder.path().join("http"), folder.path().join("seen"));
    let address = format!("unix://{}", socket.display());
    let own = folder.path().metadata().expect("the folder exists");
    // Only root can change the owner of a file.
    let (user, group) = if own.uid() == 0 { (1, 2) } else { (own.uid(), own.gid()) };
    let config = format!(
        r#"addresses {{ http = "{address}" }}
        unix_sockets {{ user = "{user}" group = "{group}" mode = "0660" }}
        watches = [{{ type = "key" key = "a" args = ["tee", "{}"] }}]"#,
        seen.display()
    );
    let mut agent = Agent::new("n1", free_address(), &Role::Dev, &[&config]);
    let variables = [("CONSUL_HTTP_ADDR", address.as_str())];
    let put =
        || async { (command(&["kv", "put", "a", "blue"], &variables).await.0 == 0).then_some(()) };
    agent.start();
    until("a write succeeds", LIMIT, put).await;
    assert_eq!(command(&["kv", "get", "a"], &variables).await, (0, "blue\n".to_owned()));
    let file = socket.metadata().expect("the socket exists");
    assert_eq!((file.uid(), file.gid(), file.mode() & 0o777), (user, group, 0o660));
    assert!(agent.http().try_get("/v1/agent/self").await.is_err(), "no port is open");
    let watched = || async { std::fs::read_to_string(&seen).ok()?.find("Ymx1ZQ==") };
    until("the watch has the value", LIMIT, watched).await;

    agent.kill().await;
    agent.start();
    until("the socket of the killed agent is replaced", LIMIT, put).await;
    agent.terminate();
    agent.wait_for_exit().await;
    let (_, error) = command(&["members"], &variables).await;
    let why = format!("dial unix {}: connect: no such file or directory", socket.display());
    assert!(error.contains(&why), "{error}");
}

#[test]
fn addresses_are_served_when_they_appear() {
    let name = "addresses_are_served_when_they_appear";
    if is_consul() {
        return skip(name, "Consul does not start with a missing address");
    }
    on_network(name, 1, |network| async move {
        let host = &network.hosts()[0];
        let [fixed, selected] = [100, 101].map(|n| Ipv4Addr::from(host.address().to_bits() + n));
        let addresses = format!("{fixed} {{{{ GetInterfaceIPs `^late$` }}}} fe80::7");
        let watch = r#"watches = [{ type = "nodes" args = ["/handler-of-the-watch"] }]"#;
        let mut agent =
            Agent::on_host("n1", host, &Role::Dev, &[watch]).with_client_addr(&addresses);
        agent.start();
        until_logged(&agent, "portolan runs").await;
        assert!(!agent.logged("this host does not have this address").is_empty());

        let bridge = [
            "link add late type bridge".to_owned(),
            format!("address add {selected}/32 dev late"),
            "link set late up".to_owned(),
        ];
        host.ip(&bridge);
        until_logged(&agent, "Failed to run watch handler").await; // the watch has found an address
        host.ip(&[format!("address add {fixed}/32 dev eth0")]);
        until_served(fixed).await;
        until_served(selected).await;

        host.ip(&["link delete late".to_owned()]);
        until_logged(&agent, &format!("stopped serving DNS on {selected}")).await;
        host.ip(&bridge);
        until_served(selected).await;

        host.ip(&["address add fe80::7/64 dev eth0".to_owned()]);
        let connect = || async { TcpStream::connect(("fe80::7%br0", 8500)).await.ok() };
        until("the link-local address is served", LIMIT, connect).await;
        agent.terminate();
        assert!(agent.wait_for_exit().await.success());
    });
}

async fn until_served(address: Ipv4Addr) {
    let probe = || async {
        Http::new((address, 8500).into()).try_get("/v1/agent/self").await.ok()?;
        dns_query(address, "n1.node.consul.", RecordType::A, Transport::Udp)
            .await?
            .answers()
            .pop()?;
        dns_query(address, "n1.node.consul.", RecordType::A, Transport::Tcp).await?.answers().pop()
    };
    until(&format!("HTTP and DNS answer at {address}"), LIMIT, probe).await;
}

#[test]
fn the_command_line_uses_the_proxy_of_the_environment() {
    on_network("the_command_line_uses_the_proxy_of_the_environment", 2, |network| async move {
        let mut agent = Agent::on_host("n1", &network.hosts()[0], &Role::Dev, &[]);
        agent.start();
        agent.wait_until_ready().await;
        let [open, closed] = [0, 1].map(|at| format!("{}:8500", network.hosts()[at].address()));
        let get = async |agent: &str, proxy: &str, direct: &str| {
            let variables =
                [("CONSUL_HTTP_ADDR", agent), ("http_proxy", proxy), ("NO_PROXY", direct)];
            command(&["kv", "get", "serving"], &variables).await.1
        };
        // The agent accepts requests with an absolute URL, so it can stand in for a proxy.
        assert_eq!(get(&closed, &open, "").await, "yes\n");
        assert_eq!(get(&open, &closed, &open).await, "yes\n");
        let error = get(&open, &format!("http://user:secret@{closed}"), "").await;
        assert!(error.contains(&format!("proxyconnect tcp: dial tcp {closed}")), "{error}");
        assert!(!error.contains("secret"), "{error}");
    });
}
