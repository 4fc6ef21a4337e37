//! `portolan datacenter`, and how `status`, the web interface, metrics and alerts show a link.

use std::process::Stdio;
use std::sync::Arc;

use portolan::lifecycle::Tasks;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;

use super::sites::{LIMIT, Site};
use crate::harness::{Agent, command, is_consul, program, until};
use crate::secure::fleet::Member;
use crate::secure::{Alerts, start_webhook};

/// Waits until the series of `west` has this value, or is gone.
async fn expect_metric(agent: &Agent, name: &str, is_expected: impl Fn(Option<f64>) -> bool) {
    let series = format!("portolan_datacenter_{name}{{remote=\"west\"}} ");
    let probe = || async {
        let text = agent.http().get("/metrics").await.text();
        is_expected(text.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()))
            .then_some(())
    };
    until(&format!("{series}has its value"), LIMIT, probe).await;
}

async fn expect_alert(alerts: &Alerts, state: &str) -> Value {
    let is_it = |alert: &&Value| alert["kind"] == "datacenter_down" && alert["state"] == state;
    let find = || std::future::ready(alerts.lock().iter().find(is_it).cloned());
    until(&format!("the alert is {state}"), LIMIT, find).await.0
}

/// Runs `datacenter link` with this standard input.
async fn paste(site: &Site, text: &str) {
    let socket = format!("-http-addr=unix://{}/admin.sock", site.server().data_dir().display());
    let mut link = tokio::process::Command::new(program());
    link.args(["datacenter", "link", &socket]).env_clear().stdin(Stdio::piped());
    let mut child = link.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(text.as_bytes()).await.unwrap();
    let output = child.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test]
async fn a_link_is_shown_while_it_is_up_and_down_and_not_after_unlink() {
    if is_consul() {
        return;
    }
    let (alerts, tasks) = (Alerts::default(), Tasks::new());
    let east =
        Member::prepare("e1", &["create", "-datacenter=east"], &["ui = true"]).await.started();
    let mut west = Site::start("west", &[]).await;
    east.wait_for(&["node", "ls"], "certified").await;
    east.run(&["alert", "add", &start_webhook(Arc::clone(&alerts), &tasks).await]).await;
    let invitation = east.run(&["datacenter", "invite"]).await;
    assert!(invitation.contains("east requires no token"), "{invitation}");
    paste(&west, &invitation.replace('\n', "\r\n")).await;

    east.wait_for(&["datacenter", "ls", "-json"], r#""State": "up""#).await;
    let (_, table) = east.agent.command(&["datacenter", "ls"]).await;
    let cells: Vec<_> = table.lines().nth(1).unwrap().split_whitespace().collect();
    assert!(
        matches!(cells[..], ["west", "up", _, took, "direct", "e1", ..] if took.ends_with("ms")),
        "{table}"
    );
    assert_eq!(east.wait_for(&["status"], "All is well.\nOther datacenters: west (").await, 0);
    let (agent, http) = (&east.agent, east.agent.http());
    assert!(http.get("/ui/").await.text().contains("from e1"));
    let index = http.get("/v1/kv/a?dc=west").await.index();
    for name in ["up", "round_trip_seconds", "requests_total"] {
        expect_metric(agent, name, |value| value > Some(0.0)).await;
    }

    let blocking = format!("/v1/kv/a?dc=west&index={index}");
    let (cut_off, ()) = tokio::join!(http.get(&blocking), async {
        expect_metric(agent, "waiting", |value| value == Some(1.0)).await;
        west.kill().await;
    });
    assert_eq!(cut_off.status, 500);
    let problem = "the link to datacenter west has been down";
    assert_eq!(east.wait_for(&["status"], problem).await, 2);
    assert!(http.get("/ui/").await.text().contains(problem));
    east.wait_for(&["datacenter", "ls", "-json"], r#""LastError": ""#).await;
    expect_metric(agent, "up", |value| value == Some(0.0)).await;
    expect_metric(agent, "waiting", |value| value == Some(0.0)).await;
    expect_metric(agent, "failures_total", |value| value > Some(0.0)).await;
    expect_metric(agent, "round_trip_seconds", |value| value.is_none()).await;
    let alert = expect_alert(&alerts, "firing").await;
    assert!(alert["name"] == "west" && alert["severity"] == "critical", "{alert}");

    west.restart().await;
    assert_eq!(expect_alert(&alerts, "resolved").await["id"], alert["id"]);
    east.run(&["datacenter", "unlink", "west"]).await;
    east.wait_for(&["datacenter", "ls"], "No datacenter is linked").await;
    assert!(!http.get("/metrics").await.text().contains("portolan_datacenter_"));
    assert!(!http.get("/ui/").await.text().contains("Other datacenters"));
}

#[tokio::test]
async fn only_administrators_link_and_one_of_two_with_the_same_name_is_renamed() {
    if is_consul() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("admin.sock").display().to_string();
    let dev = Agent::dev_with(&[&format!("admin_socket = \"{socket}\"")]).await;
    let mut site = Site::start("dc1", &[]).await;
    let address = format!("-address={}", dev.address());
    let (code, invitation) = command(
        &["datacenter", "invite", &address],
        &[("CONSUL_HTTP_ADDR", &format!("unix://{socket}"))],
    )
    .await;
    assert_eq!(code, 0, "{invitation}");
    let link: Vec<_> = invitation.lines().next().unwrap().split(' ').skip(1).collect();

    for agent in [&dev, site.server()] {
        for words in
            [&["datacenter", "invite"][..], &link[..], &["datacenter", "unlink", "west"][..]]
        {
            let (code, text) = agent.command(words).await;
            assert!(code == 1 && text.contains("needs the admin socket"), "{words:?}: {text}");
        }
    }
    for (words, why) in [
        (["link", link[2].split_at(link[2].len() - 5).0], "not a whole invitation"),
        (["link", ""], "There is no line"),
        (["invite", "-address=a:b:c"], "a:b:c"),
        (["invite", "a/b"], "can't be the name"),
        (["invite", "dc1"], "can't be the name"),
        (["invite", ""], "is empty"),
        (["unlink", "north"], "north"),
        (["link", link[2]], "stop all its agents"),
    ] {
        let (code, text) = site.command(&["datacenter", words[0], words[1]]).await;
        assert!(code == 1 && text.contains(why), "{words:?}: {text}");
    }

    site.http().put_ok("/v1/kv/kept", "yes").await;
    site.kill().await;
    let west = Site::of("west", site.cluster.servers).started().await;
    // The refusal has not used up the invitation.
    assert!(west.run(&link).await.contains("Linked west and dc1"));
    let is_renamed = || async {
        let nodes = dev.http().get("/v1/catalog/nodes?dc=west").await;
        (nodes.status == 200 && nodes.json()[0]["Datacenter"] == "west").then_some(())
    };
    until("the catalog has the new name", LIMIT, is_renamed).await;
    assert_eq!(dev.http().get("/v1/kv/kept?dc=west&raw").await.text(), "yes");
}
