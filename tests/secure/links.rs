//! Every request between nodes, with another datacenter as its caller. `token_routes` has its routes.

use access::{Denied, LinkDenied};
use base::codec;
use base::limits::{KEY_BYTES_MAX, NAME_BYTES_MAX, TXN_OPS_MAX};
use base::model::{
    Answer, Backup, Command, Event, KvVerb, Node, Query, ReadOptions, Registration, SessionId,
    SessionSpec, TxnOp,
};
use base::seal::Keyring;
use client::{Action, Credential, Forwarded, LinkCall, Request, Response, Secret};
use serde_json::{Value, json};
use uuid::Uuid;

use super::fleet::{LIMIT, Member};
use super::peer::Peer;
use super::requests::{CALLBACK, Rank, entry, operation, requests, session, write};
use crate::datacenters::sites::Site;
use crate::harness::{MANAGEMENT_TOKEN, is_consul, until};

const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";

/// Sends what it likes over the links of its datacenter.
struct Foreigner {
    server: Member,
    peer: Peer,
}

impl Foreigner {
    async fn start() -> Self {
        let server = Member::prepare("f1", &["create", "-datacenter=far"], &[]).await.started();
        server.wait_for(&["node", "ls"], "certified").await;
        Self { peer: Peer::in_datacenter("far", &server.agent, None, Some(&server)).await, server }
    }

    async fn link(&self, line: &str) {
        self.server.run(&["datacenter", "link", line]).await;
        self.wait_for_link().await;
    }

    async fn wait_for_link(&self) {
        let probe = || async { self.call(&Credential::Anonymous, LinkCall::Status).await.ok() };
        until("the link is up", LIMIT, probe).await;
    }

    async fn call(&self, credential: &Credential, call: LinkCall) -> Result<Response, String> {
        let forwarded =
            Forwarded { datacenter: "dc1".to_owned(), credential: credential.clone(), call };
        match self.peer.send(&Request::Forward(Box::new(forwarded))).await {
            Ok(Response::Unavailable(error)) => Err(error.to_string()),
            answer => answer,
        }
    }

    async fn send(&self, credential: &Credential, request: Request) -> Result<Response, String> {
        let Request::As(_, action) = request.on_behalf_of(credential) else { panic!("no action") };
        self.call(credential, LinkCall::Act(action)).await
    }

    async fn gossip(&self, request: &Value) -> Result<Vec<u8>, String> {
        let answer =
            self.call(&Credential::Host, LinkCall::Gossip(Secret(request.to_string()))).await?;
        let Response::Encoded(bytes) = answer else { panic!("{answer:?}") };
        Ok(bytes.to_vec())
    }

    /// A request for the list of gossip keys. Without a key, it is plain text.
    async fn request_for_keys(&self, key: Option<&str>) -> Value {
        let challenge = Uuid::from_slice(&self.gossip(&json!("Challenge")).await.unwrap()).unwrap();
        let label = format!("keyring {challenge} {challenge} dc1");
        let sealed = Keyring::load(key, None).unwrap().seal(br#""List""#, label.as_bytes());
        let exchange = json!({"datacenter": "dc1", "challenge": challenge, "id": challenge});
        json!({"Keyring": {"exchange": exchange, "sealed": [sealed]}})
    }

    /// Checks that a link may do no more than a member without an identity, whatever it claims to be.
    async fn assert_is_kept_outside(&self, credential: &Credential) {
        let mut wrong = Vec::new();
        for (needed, request) in requests(SessionId::new_lease()) {
            let Request::As(_, action) = &request else { continue };
            let is_of_hosts = match action {
                Action::Write(command) => {
                    matches!(codec::decode(command), Ok(Command::CheckUpdate(_)))
                }
                other => matches!(other, Action::Read(Query::KvChanges { .. }, _)),
            };
            let answer = self.send(credential, request.clone()).await;
            let is_refused = answer.as_ref().err() == Some(&LinkDenied::StaysInside.to_string());
            if is_refused != (needed > Rank::Guest || is_of_hosts)
                || format!("{answer:?}").contains("\"\\0")
            {
                wrong.push(format!("{request:?}: {answer:?}"));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    async fn assert_has_no_rights_of_hosts_or_dns(&self) {
        for credential in [Credential::Anonymous, Credential::Host, Credential::Dns] {
            let answer = self.send(&credential, read(Query::Nodes)).await;
            let Ok(Response::Filtered(found)) = answer else { panic!("{answer:?}") };
            assert_eq!(*found.answer, Answer::Nodes(Vec::new()));
        }
    }
}

fn read(query: Query) -> Request {
    Request::Read(query, ReadOptions::default())
}

fn set(key: &str, bytes: usize) -> Command {
    Command::Kv(operation(key, KvVerb::Set { value: vec![b'x'; bytes].into(), flags: 0 }))
}

fn register(name: &str) -> Command {
    let node = Node { name: name.to_owned(), address: "192.0.2.1".to_owned(), ..Node::default() };
    Command::Register(Box::new(Registration { node, ..Registration::default() }))
}

impl Member {
    pub(super) async fn invitation(&self) -> String {
        let made = self.ask("PUT", "/v1/internal/datacenter-invite", &json!({})).await;
        made["Line"].as_str().unwrap().to_owned()
    }
}

#[tokio::test]
async fn a_link_gives_no_trust_in_a_secure_cluster() {
    if is_consul() {
        return;
    }
    let (server, foreigner) = tokio::join!(Member::create("s1"), Foreigner::start());
    foreigner.link(&server.invitation().await).await;
    let key = server.line().await;
    let key = Some(super::fleet::gossip_key(&key));
    let with_certificate = Peer::new(&server, key, Some(&foreigner.server)).await;
    for purpose in 0..=CALLBACK {
        let refusal = with_certificate.open(purpose).await.unwrap_err();
        assert!(refusal.starts_with("no connection"), "{purpose}: {refusal}");
    }
    assert_eq!(foreigner.gossip(&json!("Challenge")).await, Ok(Vec::new()));

    let token = server.token("operator", "operator = \"write\"\nacl = \"write\"").await;
    let token = Credential::Token(Secret(token.secret));
    let of_operators = [
        write(&Command::Autopilot { settings: Box::default(), index: None }),
        write(&Command::Restore(Box::default())),
        Request::RemoveServer(Uuid::nil().to_string()),
        Request::Transfer(None),
    ];
    // While tokens don't count, none makes an operator.
    for credential in [&Credential::Host, &token] {
        foreigner.assert_is_kept_outside(credential).await;
        for request in of_operators.clone() {
            let refusal = foreigner.send(credential, request).await.unwrap_err();
            assert_eq!(refusal, LinkDenied::OfOperators.to_string());
        }
    }

    server.run(&["secure", "-acl", "-yes"]).await;
    foreigner.assert_has_no_rights_of_hosts_or_dns().await;
    assert_local_tokens_stay(&server, &foreigner, &token).await;
    for credential in [&Credential::Host, &token] {
        foreigner.assert_is_kept_outside(credential).await;
    }
    for request in of_operators.into_iter().take(3) {
        foreigner.send(&Credential::Host, request.clone()).await.unwrap_err();
        foreigner.send(&token, request).await.unwrap();
    }
    assert_only_a_rebuild_restores_links(server, &foreigner).await;
}

async fn assert_local_tokens_stay(server: &Member, foreigner: &Foreigner, manager: &Credential) {
    let local = json!({"Local": true, "Policies": [{"Name": "global-management"}]});
    let local = server.ask("PUT", "/v1/acl/token", &local).await;
    let secret = local["SecretID"].as_str().unwrap();
    let query = json!({"Name": "q", "Token": secret, "Service": {"Service": "web"}});
    server.ask("POST", "/v1/query", &query).await;
    for query in [Query::AllPrepared, Query::Resolve("q".to_owned()), Query::Backup] {
        let answer = format!("{:?}", foreigner.send(manager, read(query)).await);
        let has_found = answer.contains("<hidden>") || answer.contains("save the snapshot there");
        assert!(has_found && !answer.contains(secret), "{answer}");
    }
}

async fn assert_only_a_rebuild_restores_links(mut server: Member, foreigner: &Foreigner) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("all").display().to_string();
    server.run(&["snapshot", "save", &file]).await;
    server.agent.kill().await;
    let mut new = Member::prepare("s2", &["create"], &[]).await;
    new.agent.move_to(server.agent.address(), &[]);
    let new = new.started();
    new.wait_for(&["node", "ls"], "certified").await;
    new.run(&["snapshot", "restore", &file]).await;
    foreigner.wait_for_link().await;

    new.run(&["datacenter", "unlink", "far"]).await;
    new.run(&["snapshot", "restore", &file]).await;
    assert_ne!(new.admin(&["datacenter", "unlink", "far"]).await.0, 0, "the link is back");
}

#[tokio::test]
async fn a_link_gives_no_trust_in_a_cluster_that_trusts_its_members() {
    if is_consul() {
        return;
    }
    let encrypt = format!("encrypt = \"{KEY}\"");
    let small = ["limits { kv_max_value_size = 1000 }", &encrypt];
    let (mut site, foreigner) = tokio::join!(Site::start("dc1", &small), Foreigner::start());
    foreigner.link(&site.invite().await).await;
    let host = Peer::in_datacenter("dc1", site.server(), Some(KEY), None).await;
    assert_input_is_limited(&foreigner).await;
    assert_keys_need_a_fresh_proof(&foreigner).await;
    assert_a_lease_is_out_of_reach(&host, &foreigner).await;
    host.send(&write(&set("\0request/kept", 1))).await.unwrap();
    foreigner.assert_is_kept_outside(&Credential::Host).await;
    let saved = format!("{:?}", host.send(&read(Query::Backup)).await.unwrap());
    assert!(saved.contains("request/kept") && !saved.contains("datacenters/"), "{saved}");

    let planted = Backup { kv: vec![entry("\0datacenters/key")], ..Backup::default() };
    for request in [
        read(Query::KvTree("\0d".to_owned())),
        write(&set("\0datacenters/link/evil", 1)),
        write(&Command::Restore(Box::new(planted))),
    ] {
        assert_eq!(host.send(&request).await.unwrap_err(), Denied::OfServers.to_string());
    }
    host.send(&write(&Command::Restore(Box::default()))).await.unwrap();

    // The link comes back only if that restore has kept its records.
    site.kill().await;
    let tokens = format!(
        "acl {{ enabled = true\n default_policy = \"deny\"\n tokens {{ master = \"{MANAGEMENT_TOKEN}\" }} }}"
    );
    let server = site.cluster.servers.remove(0).with_fragment(&tokens);
    let site = Site::of("dc1", vec![server]).started().await;
    foreigner.wait_for_link().await;
    foreigner.assert_has_no_rights_of_hosts_or_dns().await;
    let event = json!({"Fire": Event { name: "e".to_owned(), ..Event::default() }});
    for request in [event, foreigner.request_for_keys(Some(KEY)).await] {
        assert!(foreigner.gossip(&request).await.unwrap_err().contains("anonymous token lacks"));
    }
    let made = site
        .http()
        .put_ok("/v1/acl/token", r#"{"Policies": [{"Name": "global-management"}]}"#)
        .await;
    let token = Credential::Token(Secret(made["SecretID"].as_str().unwrap().to_owned()));
    foreigner.assert_is_kept_outside(&token).await;
    // Its restores have kept the token.
    foreigner.send(&token, read(Query::Backup)).await.unwrap();
}

async fn assert_keys_need_a_fresh_proof(foreigner: &Foreigner) {
    for key in [None, Some("AQEBAQEBAQEBAQEBAQEBAQ==")] {
        assert_eq!(foreigner.gossip(&foreigner.request_for_keys(key).await).await, Ok(Vec::new()));
    }
    let request = foreigner.request_for_keys(Some(KEY)).await;
    let answer = foreigner.gossip(&request).await.unwrap();
    assert!(!answer.is_empty() && !String::from_utf8_lossy(&answer).contains(KEY));
    assert!(foreigner.gossip(&request).await.unwrap_err().contains("challenge"));
}

async fn assert_input_is_limited(foreigner: &Foreigner) {
    let brief = SessionSpec { ttl_ms: Some(0), ..session(SessionId(Uuid::new_v4())) };
    for command in [
        set("large", 1001),
        set("", 1),
        set(&"k".repeat(KEY_BYTES_MAX + 1), 1),
        Command::Txn(vec![TxnOp::Kv(operation("a", KvVerb::Delete)); TXN_OPS_MAX + 1]),
        register(&"n".repeat(NAME_BYTES_MAX + 1)),
        Command::SessionCreate(brief),
    ] {
        let refusal = foreigner.send(&Credential::Anonymous, write(&command)).await.unwrap_err();
        assert!(refusal.contains("does not accept"), "{refusal}");
    }
    foreigner.send(&Credential::Anonymous, write(&set("large", 1000))).await.unwrap();
}

/// Here a lease is an ordinary session that holds a reserved key.
async fn assert_a_lease_is_out_of_reach(host: &Peer, foreigner: &Foreigner) {
    let lease = SessionId(Uuid::new_v4());
    let nodes = vec![Node { name: "a1".to_owned(), ..Node::default() }];
    let lock =
        operation("\0found/a1", KvVerb::Lock { value: "{}".into(), flags: 0, session: lease });
    for command in [register("a1"), Command::SessionCreate(session(lease)), Command::Kv(lock)] {
        host.send(&write(&command)).await.unwrap();
    }
    let restore = Command::Restore(Box::new(Backup { nodes, ..Backup::default() }));
    foreigner.send(&Credential::Host, write(&restore)).await.unwrap();
    for request in [
        Request::Renew(lease),
        write(&Command::SessionDestroy(lease)),
        write(&Command::RestoreParts { id: 1, parts: 0 }),
    ] {
        let refusal = foreigner.send(&Credential::Host, request).await.unwrap_err();
        assert_eq!(refusal, LinkDenied::StaysInside.to_string());
    }
}
