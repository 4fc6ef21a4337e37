//! Names in other datacenters, at an agent's DNS port and inside a container.

use std::os::unix::fs::symlink;
use std::time::Duration;

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::Name;
use hickory_proto::rr::RecordType::{self, A, AAAA, PTR, SRV};
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::timeout;

use super::sites::{LIMIT, Site};
use crate::harness::{
    Agent, Container, Engine, Host, Role, Transport, dns_query, on_network, until,
};

/// The answers and then the additional records, or the code if there are none. Empty without a response.
pub(super) async fn resolve(agent: &Agent, name: &str, kind: RecordType) -> String {
    match dns_query(agent.address(), name, kind, Transport::Edns(4096)).await {
        Some(response) if response.answers().is_empty() => response.code(),
        Some(response) => [response.answers(), response.additional()].concat().join(", "),
        None => String::new(),
    }
}

async fn register_services(near: &Site, far: &Site) {
    near.register("web", "10.1.0.1", "passing").await;
    near.register("alias", "web.service.dc2.consul", "passing").await;
    let container = json!({"Address": "10.128.0.5", "Port": 80});
    let meta = json!({"docker-container": "0123"});
    for service in [
        json!({"Service": "web", "Port": 80, "Tags": ["v2"]}),
        json!({"Service": "db", "Address": "10.2.0.9", "Port": 5432,
            "TaggedAddresses": {"wan": {"Address": "192.0.2.9", "Port": 6432}}}),
        json!({"Service": "inner", "Address": "10.128.0.5", "Port": 80, "Meta": meta,
            "TaggedAddresses": {"container": container}}),
        json!({"Service": "open", "Address": "10.128.0.5", "Port": 80, "Meta": meta,
            "TaggedAddresses": {"container": container, "published": {"Port": 8080}}}),
    ] {
        let registration = json!({"Node": "n", "Address": "10.2.0.1", "Service": service,
            "TaggedAddresses": {"wan": "192.0.2.1"}});
        far.http().put_ok("/v1/catalog/register", &registration.to_string()).await;
    }
}

#[tokio::test]
async fn names_lead_to_other_datacenters() {
    let translating = ["translate_wan_addrs = true"];
    let (dc1, mut dc2) = tokio::join!(
        Site::start("dc1", &["alt_domain = \"corp\""]),
        Site::start("dc2", &translating)
    );
    let (client, ()) = tokio::join!(dc1.agent("client", &translating), dc1.link(&dc2));
    register_services(&dc1, &dc2).await;
    let server = dc1.server();
    for (agent, name, kind, expected) in [
        (server, "web.service.consul", A, "A 10.1.0.1"),
        (server, "web.service.dc2.consul", A, "A 10.2.0.1"),
        (server, "web.service.dc1.consul", A, "A 10.1.0.1"),
        (server, "web.service.dc2.consul", AAAA, "NOERROR"),
        (server, "V2.web.service.DC2.dc.consul", A, "A 10.2.0.1"),
        (server, "v1.web.service.dc2.consul", A, "NXDOMAIN"),
        (server, "_web._v2.dc2.corp", SRV, "SRV 1 1 80 n.node.dc2.corp., A 10.2.0.1"),
        (
            server,
            "db.service.dc2.consul",
            SRV,
            "SRV 1 1 5432 0a020009.addr.dc2.consul., A 10.2.0.9",
        ),
        (server, "n.node.dc2.consul", A, "A 10.2.0.1"),
        (server, "n.node.consul", A, "NXDOMAIN"),
        (server, "alias.service.consul", A, "A 10.2.0.1, CNAME web.service.dc2.consul."),
        (server, "inner.service.dc2.consul", A, "NXDOMAIN"),
        (server, "open.service.dc2.consul", SRV, "SRV 1 1 8080 n.node.dc2.consul., A 10.2.0.1"),
        (server, "1.0.2.10.in-addr.arpa", PTR, "NXDOMAIN"),
        (server, "web.service.dc9.consul", A, "NXDOMAIN"),
        (&client, "web.query.dc9.consul", A, "NXDOMAIN"),
        (&client, "n.node.dc2.consul", A, "A 192.0.2.1"),
        (
            &client,
            "web.service.dc2.consul",
            SRV,
            "SRV 1 1 80 c0000201.addr.dc2.consul., A 192.0.2.1",
        ),
        (
            &client,
            "db.service.dc2.consul",
            SRV,
            "SRV 1 1 6432 c0000209.addr.dc2.consul., A 192.0.2.9",
        ),
        (dc2.server(), "db.service.dc2.consul", A, "A 10.2.0.9"),
        (dc2.server(), "inner.service.consul", A, "A 10.128.0.5"),
    ] {
        assert_eq!(resolve(agent, name, kind).await, expected, "{name} at {}", agent.name());
    }

    dc2.http().put_ok("/v1/catalog/deregister", r#"{"Node": "n"}"#).await;
    assert_eq!(resolve(server, "web.service.dc2.consul", A).await, "NXDOMAIN");
    dc2.kill().await;
    let probe = || async {
        Some(resolve(&client, "web.service.dc2.consul", A).await).filter(|text| !text.is_empty())
    };
    assert_eq!(until("a response", LIMIT, probe).await.0, "SERVFAIL");
    assert_eq!(resolve(&client, "0a020009.addr.dc2.consul", A).await, "A 10.2.0.9");
    assert_eq!(resolve(&client, "web.service.consul", A).await, "A 10.1.0.1");
}

/// A recursor stands in for a silent datacenter, because the test can decide when it answers.
#[tokio::test]
async fn waiting_question_does_not_delay_the_next_on_its_connection() {
    let recursor = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let recursors = format!("recursors = [\"{}\"]", recursor.local_addr().unwrap());
    let site = Site::start("dc1", &[&recursors, "dns_config { recursor_timeout = \"30s\" }"]).await;
    let stream = TcpStream::connect((site.server().address(), 8600)).await.unwrap();
    assert_local_answer_comes_first(stream, recursor).await;
}

async fn assert_local_answer_comes_first(mut stream: TcpStream, recursor: TcpListener) {
    for name in ["slow.example.", "consul.service.consul."] {
        let mut question = Message::query();
        question.metadata.recursion_desired = true;
        question.add_query(Query::query(Name::from_ascii(name).unwrap(), A));
        send(&mut stream, &question.to_vec().unwrap()).await;
    }
    // The end of the questions must not cancel the one that waits.
    stream.shutdown().await.unwrap();
    assert_eq!(next_answered_name(&mut stream).await, "consul.service.consul.");

    let (mut asked, _) = timeout(LIMIT, recursor.accept()).await.unwrap().unwrap();
    let mut message = receive(&mut asked).await;
    message[2] |= 0x80; // it is a response
    send(&mut asked, &message).await;
    assert_eq!(next_answered_name(&mut stream).await, "slow.example.");
}

async fn send(stream: &mut TcpStream, message: &[u8]) {
    stream.write_u16(message.len().try_into().unwrap()).await.unwrap();
    stream.write_all(message).await.unwrap();
}

async fn receive(stream: &mut TcpStream) -> Vec<u8> {
    let length = timeout(LIMIT, stream.read_u16()).await.unwrap().unwrap();
    let mut message = vec![0; length.into()];
    stream.read_exact(&mut message).await.unwrap();
    message
}

async fn next_answered_name(stream: &mut TcpStream) -> String {
    Message::from_vec(&receive(stream).await).unwrap().queries[0].name.to_ascii()
}

/// Asks at the address of Docker's resolver, where only the agent answers in this namespace.
async fn resolve_inside(container: &Host, name: &str) -> Option<String> {
    let socket = container.socket();
    socket.set_nonblocking(true).ok()?;
    let socket = UdpSocket::from_std(socket).ok()?;
    let mut question = Message::query();
    question.add_query(Query::query(Name::from_ascii(name).ok()?, A));
    socket.send_to(&question.to_vec().ok()?, "127.0.0.11:53").await.ok()?;
    let mut response = [0; 512];
    let length = timeout(Duration::from_secs(2), socket.recv(&mut response)).await.ok()?.ok()?;
    Some(Message::from_vec(&response[..length]).ok()?.answers.first()?.data.to_string())
}

#[test]
fn a_container_finds_a_service_of_another_datacenter() {
    on_network("a_container_finds_a_service_of_another_datacenter", 3, |network| async move {
        let [near, far, container] = network.hosts() else { panic!("there are three hosts") };
        // The agent serves all namespaces in the folder of a container's sandbox, so a link saves a mount.
        let (engine, folder) = (Engine::start(), TempDir::new().unwrap());
        let sandbox = folder.path().join("sandbox");
        std::fs::write(&sandbox, "").unwrap();
        symlink(container.namespace(), folder.path().join("namespace")).unwrap();
        let (name, sandbox) = ("app".to_owned(), Some(sandbox));
        engine.put(&Container { name, sandbox, ..Container::default() }, "start");

        let role = Role::Server { expect: 1, join: Vec::new() };
        let server = |name: &str, host: &Host| {
            let agent = Agent::on_host(name, host, &role, &[]);
            let socket = format!("admin_socket = \"{}/admin.sock\"", agent.data_dir().display());
            agent.with_fragment(&socket)
        };
        let near = server("near", near).with_fragment("docker { register = true }");
        let dc1 = Site::of("dc1", vec![near.with_variable("DOCKER_HOST", engine.address())]);
        let dc2 = Site::of("dc2", vec![server("far", far)]);
        let (dc1, dc2) = tokio::join!(dc1.started(), dc2.started());
        dc1.link(&dc2).await;
        dc1.register("web", "10.1.0.1", "passing").await;
        dc2.register("web", "10.2.0.1", "passing").await;
        for (name, address) in
            [("web.service.consul", "10.1.0.1"), ("web.service.dc2.consul", "10.2.0.1")]
        {
            assert_eq!(until(name, LIMIT, || resolve_inside(container, name)).await.0, address);
        }

        let resolver = container.inside(|| std::net::TcpListener::bind("127.0.0.11:53")).unwrap();
        let stream = container.inside(|| std::net::TcpStream::connect("127.0.0.11:53")).unwrap();
        resolver.set_nonblocking(true).unwrap();
        stream.set_nonblocking(true).unwrap();
        let resolver = TcpListener::from_std(resolver).unwrap();
        assert_local_answer_comes_first(TcpStream::from_std(stream).unwrap(), resolver).await;
    });
}
