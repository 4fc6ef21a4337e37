//! A linked datacenter begins to require tokens, or is rebuilt from its backup.

use hickory_proto::rr::RecordType::A;

use super::dns::resolve;
use super::sites::{LIMIT, Site};
use crate::harness::{is_consul, until};
use crate::secure::fleet::Member;

async fn linked() -> (Member, Site) {
    let east = Member::prepare("e1", &["create", "-datacenter=east"], &[]).await.started();
    let west = Site::start("west", &[]).await;
    east.wait_for(&["node", "ls"], "certified").await;
    east.run(&["datacenter", "link", &west.invite().await]).await;
    west.wait_until_reaches("east").await;
    (east, west)
}

#[tokio::test]
async fn users_learn_why_tokens_hide_a_name_and_the_advice_works() {
    if is_consul() {
        return;
    }
    let ((east, west), name) = (linked().await, "web.service.east.consul");
    let web = r#"{"Node": "n", "Address": "10.1.0.1", "Service": {"Service": "web"}}"#;
    east.agent.http().put_ok("/v1/catalog/register", web).await;
    assert_eq!(resolve(west.server(), name, A).await, "A 10.1.0.1");
    let warnings = || west.server().logged("access control hides a name from DNS").len();
    assert_eq!(warnings(), 0);

    let advice = east.run(&["secure", "-acl", "-yes"]).await;
    assert!(advice.contains("DNS in west find nothing here"), "{advice}");
    assert!(east.run(&["datacenter", "invite"]).await.contains("find nothing here"));
    let is_hidden = || async {
        (resolve(west.server(), name, A).await == "NXDOMAIN" && warnings() > 0).then_some(())
    };
    until("the name is hidden, with a warning", LIMIT, is_hidden).await;
    let sudo = format!("-http-addr=unix://{}/admin.sock", west.server().data_dir().display());
    let list = west.run(&["catalog", "services", "-datacenter=east", &sudo]).await;
    assert!(list.contains("sudo and local tokens give no rights"), "{list}");

    for line in advice.lines().filter_map(|line| line.strip_prefix("  portolan ")) {
        let mut parts = line.split('\'');
        let words: Vec<_> = parts.next().unwrap().split_whitespace().chain(parts.next()).collect();
        east.run(&words).await;
    }
    let is_found =
        || async { (resolve(west.server(), name, A).await == "A 10.1.0.1").then_some(()) };
    until("the name is found", LIMIT, is_found).await;
}

#[tokio::test]
async fn a_rebuilt_datacenter_has_its_name_and_its_link_but_not_its_lost_server() {
    if is_consul() || !crate::harness::has_programs(&["restic"]) {
        return;
    }
    let (mut east, west) = linked().await;
    east.wait_for(&["catalog", "services"], "consul").await;
    let folder = tempfile::tempdir().unwrap();
    let [target, file] =
        ["target", "password"].map(|name| folder.path().join(name).display().to_string());
    let text = east.run(&["backup", "target", "set", &target]).await;
    let password = text.lines().find_map(|line| line.strip_prefix("Password: "));
    std::fs::write(&file, password.unwrap()).unwrap();
    east.run(&["backup", "now"]).await;
    east.agent.kill().await;

    let create = ["create", "-restore", &target, "-password-file", &file];
    let rebuilt = Member::prepare("e2", &create, &[]).await.started();
    rebuilt.wait_for(&["status"], "east: 1 host").await;
    let config = format!("-config-dir={}", rebuilt.config.path().display());
    let socket = format!("-http-addr=unix://{}/admin.sock", rebuilt.agent.data_dir().display());
    rebuilt
        .run(&[&["cluster"][..], &create[..], &[config.as_str(), socket.as_str()][..]].concat())
        .await;
    let has_only_the_new_host = || async {
        let reply = west.http().get("/v1/catalog/nodes?dc=east").await;
        (reply.status == 200 && reply.json()[0]["Node"] == "e2").then_some(())
    };
    until("west sees only the new host", LIMIT, has_only_the_new_host).await;
}
