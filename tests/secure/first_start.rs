//! What a server closes at its start, before any command reaches it.

use serde_json::Value;

use super::fleet::{LIMIT, Member};
use crate::harness::{command, is_consul, until};

#[tokio::test]
async fn the_traffic_is_encrypted_without_a_command_after_the_start() {
    if is_consul() {
        return;
    }
    // Without networks, the agent needs no WireGuard, which this kernel may lack.
    let server = Member::prepare("s1", &["create"], &[]).await;
    let file = server.config.path().join("cluster.hcl");
    let declined = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, declined.replace("traffic = false", "traffic = true")).unwrap();
    let server = server.started();
    server.wait_until_confirmed().await;

    let is_encrypted = || async {
        let answer = server.ask("GET", "/v1/internal/network-encryption", &Value::Null).await;
        (answer == true).then_some(())
    };
    until("the traffic is encrypted", LIMIT, is_encrypted).await;
}

#[tokio::test]
async fn an_accepted_loss_leaves_access_control_on() {
    if is_consul() {
        return;
    }
    let mut server = Member::create("s1").await;
    let data = server.agent.data_dir();
    let earlier = server.config.path().join("earlier");
    server.agent.kill().await;
    let copied = std::process::Command::new("cp").arg("-a").args([&data, &earlier]).status();
    assert!(copied.unwrap().success());

    let mut server = server.started();
    server.agent.wait_until_ready().await;
    server.run(&["secure", "-acl", "-yes"]).await;
    let remembers = || async {
        let saved: Value =
            serde_json::from_slice(&std::fs::read(data.join("acl.json")).ok()?).ok()?;
        (saved["is_on"] == true).then_some(())
    };
    until("the server remembers that tokens count", LIMIT, remembers).await;
    server.agent.kill().await;

    // Only the store loses the write.
    for name in ["acl.json", "acl.json.spare"] {
        std::fs::copy(data.join(name), earlier.join(name)).unwrap();
    }
    server.agent.wipe();
    std::fs::rename(&earlier, &data).unwrap();
    let folder = format!("-data-dir={}", data.display());
    let (code, text) = command(&["operator", "accept-loss", &folder], &[]).await;
    assert_eq!(code, 0, "{text}");

    let mut server = server.started();
    let is_stored = || async { server.agent.logged("access control stays on").pop() };
    until("the store has the write again", LIMIT, is_stored).await;
    assert_eq!(server.send("", "PUT", "/v1/kv/a", "").await.status, 403);

    server.agent.kill().await;
    let server = server.started();
    server.wait_for(&["kv", "put", "a", "b"], "Success").await;
    assert_eq!(server.send("", "PUT", "/v1/kv/a", "").await.status, 403);
}
