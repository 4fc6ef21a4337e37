//! Clients authenticate with `addauth` and SASL.

use std::net::SocketAddr;

use zookeeper_proto::{Acl, Client, CreateMode, ErrorCode, Id, Request, Response};

use super::ensemble::{ZOOKEEPER_PORT, address_of, wait_for_port, word};
use super::real::Release;
use super::security::{SCRIPTS, java_logins, lines_of, logged, standalone};
use crate::harness::{Agent, free_address};

/// The digest is that of `super:test`.
const USERS: &str = r#"zookeeper { super_digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=" sasl_users { bob = "right" } }"#;
const JAAS: &str = r#"
    Server { MODULE required user_bob="pässword" user_eve="other" user_admin="mighty"; };
    Bob { MODULE required username="bob" password="pässword"; };
    Admin { MODULE required username="admin" password="mighty"; };
    Mistyped { MODULE required username="bob" password="other"; };"#;

async fn login(server: &Agent, secret: &str) -> Client {
    wait_for_port(address_of(server)).await;
    let mut client = Client::connect(address_of(server)).await.expect("a session");
    client.add_auth("digest", secret.as_bytes()).await.expect("every password is accepted");
    client
}

#[tokio::test]
async fn a_digest_opens_its_own_nodes_and_the_super_digest_all() {
    let server = Agent::dev_with(&[ZOOKEEPER_PORT, USERS]).await;
    let mut owner = login(&server, "ann:a:b").await;
    owner.add_auth("ip", b"192.0.2.1").await.unwrap();
    let ids = vec![Id::new("ip", "127.0.0.1"), Id::new("digest", "ann")];
    assert_eq!(owner.call(&Request::WhoAmI).await.unwrap(), Response::WhoAmI(ids));
    owner.create("/ann", b"", CreateMode::Persistent).await.unwrap();
    owner.set_acl("/ann", vec![Acl { perms: Acl::ALL, id: Id::new("auth", "") }]).await.unwrap();
    let refused = Err(Some(ErrorCode::NoAuth));
    for (secret, want) in
        [("ann:a:b", Ok(())), ("ann:a", refused), ("super:test", Ok(())), ("super:x", refused)]
    {
        let written = login(&server, secret).await.set("/ann", b"new").await;
        assert_eq!(written.map(drop).map_err(|error| error.code()), want, "{secret}");
    }
    for scheme in ["super", "sasl", "x509", "world"] {
        let mut client = login(&server, "a:b").await;
        assert_eq!(
            client.add_auth(scheme, b"bob").await.unwrap_err().code(),
            Some(ErrorCode::AuthFailed)
        );
        assert_eq!(client.exists("/").await.unwrap_err().code(), None, "the connection is closed");
    }
    assert!(word(address_of(&server), "mntr").await.unwrap().contains("zk_auth_failed_count\t4\n"));
}

#[tokio::test]
async fn an_invented_password_is_no_proof_where_tokens_are_required() {
    let tokens = r#"acl { enabled = true default_policy = "deny"
        tokens { initial_management = "root" default = "root" } }"#;
    let server = Agent::dev_with(&[ZOOKEEPER_PORT, USERS, tokens]).await;
    for secret in ["bob:right", "super:test"] {
        login(&server, secret).await.exists("/").await.unwrap();
    }
    for secret in ["ann:any", "bob:wrong", "bob", "super:wrong"] {
        let error = login(&server, secret).await.exists("/").await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::SessionClosedRequireAuth), "{secret}");
    }
    assert!(word(address_of(&server), "wchp").await.unwrap().contains("not in the whitelist"));
}

#[tokio::test]
async fn java_and_kazoo_log_in_with_sasl() {
    let Some(release) = Release::find() else { return };
    let (address, files) = (SocketAddr::from((free_address(), 2181)), tempfile::tempdir().unwrap());
    let jaas = JAAS.replace("MODULE", "org.apache.zookeeper.server.auth.DigestLoginModule");
    std::fs::write(files.path().join("jaas.conf"), jaas).unwrap();
    let server =
        standalone(address, files.path(), "sessionRequireClientSASLAuth=true\nsuperUser=admin")
            .await;

    let token = vec![0x60, 0x82, 2, 0].into();
    let kerberos = Client::connect(address).await.unwrap().call(&Request::Sasl { token }).await;
    assert_eq!(kerberos.unwrap_err().code(), Some(ErrorCode::SessionClosedRequireAuth));
    logged(&server, "Kerberos").await;

    let logins =
        ["clientconfig=Bob", "clientconfig=Admin", "clientconfig=Mistyped", "client=false"];
    let logins = logins.map(|property| format!("{address} sasl.{property}"));
    let java = java_logins(&release, files.path(), &logins).await;
    assert_eq!(java, ["[sasl:bob]", "[sasl:admin, super:]", "refused", "refused"]);
    let kazoo =
        lines_of(release.python().arg(format!("{SCRIPTS}/logins.py")).arg(address.to_string()))
            .await;
    assert_eq!(kazoo, ["sasl bob", "data", "refused", "data"]);
    assert!(!server.output().contains("pässword"));
}
