//! Looks for keys and secrets wherever another user of a host could read them.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde_json::{Value, json};

use super::fleet::{Member, SERVER, gossip_key};
use crate::harness::{Agent, command, is_consul};

#[tokio::test]
async fn no_secret_is_where_others_can_read_it() {
    if is_consul() {
        return;
    }
    let verbose = r#"log_level = "trace""#;
    let first = Member::prepare("s1", &["create"], &[verbose]).await;
    let authority = fs::read_to_string(first.config.path().join("authority.secret")).unwrap();
    let first = first.started();
    first.wait_for(&["node", "ls"], "certified").await;
    let line = first.line().await;
    let (second, agent, removed) = tokio::join!(
        async { Member::join("s2", &line, &[SERVER, verbose]).await },
        async { Member::join("a1", &line, &[verbose]).await },
        Member::join("a2", &line, &[])
    );
    let folder = tempfile::tempdir().unwrap();
    let archive = format!("-output={}", folder.path().join("debug").display());
    let debug = ["debug", "-duration=10s", "-interval=5s", "-archive=false", &archive];
    let (_, lines) = tokio::join!(first.run(&debug), async {
        let rotated = first.line_with(&["-rotate"]).await;
        first.run(&["node", "rm", "a2"]).await;
        [line.clone(), rotated, first.line().await]
    });

    let members = [&first, &second, &agent, &removed];
    let mut secrets = vec![authority.trim().to_owned()];
    for line in &lines {
        secrets.extend([gossip_key(line), line.rsplit_once('.').unwrap().1].map(str::to_owned));
    }
    let mut places = Vec::new();
    add_files(folder.path(), 0o400, &mut places);
    assert!(places.len() > 3, "the archive is empty");
    for Member { agent, config } in members {
        let identity = fs::read(agent.data_dir().join("identity.json")).unwrap();
        let identity: Value = serde_json::from_slice(&identity).unwrap();
        secrets.push(identity["key"].as_str().unwrap().to_owned());
        places.push((format!("the log of {}", agent.name()), agent.log().into_bytes()));
        places.push(("ps".to_owned(), fs::read(format!("/proc/{}/cmdline", agent.pid())).unwrap()));
        for path in [
            "/metrics",
            "/v1/agent/metrics",
            "/v1/agent/self",
            "/v1/agent/members",
            "/v1/kv/?recurse",
        ] {
            places.push((path.to_owned(), agent.http().get(path).await.body));
        }
        let saved = agent.http().get("/v1/snapshot").await;
        // The removed host gets none.
        if agent.name() != "a2" {
            places.push(("a snapshot".to_owned(), unpacked(&saved.body)));
        }
        add_files(&agent.data_dir(), 0o004, &mut places);
        add_files(config.path(), 0o004, &mut places);
        assert!(!config.path().join("join.secret").exists());
    }
    let backup = folder.path().join("backup").display().to_string();
    first.run(&["snapshot", "save", &backup]).await;
    let backup = unpacked(&fs::read(backup).unwrap());
    assert!(String::from_utf8_lossy(&backup).contains(&secrets[0]), "the search finds nothing");
    for (place, bytes) in places {
        let text = String::from_utf8_lossy(&bytes);
        assert_eq!(secrets.iter().position(|secret| text.contains(secret)), None, "in {place}");
    }
}

#[tokio::test]
async fn a_dev_agent_has_a_private_folder_and_no_name_controls_the_terminal() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev().await;
    let beside = fs::read_dir(agent.data_dir().parent().unwrap()).unwrap().map(Result::unwrap);
    let folders = beside.filter(|entry| entry.path().join("lock").exists());
    let modes: Vec<_> =
        folders.map(|entry| entry.metadata().unwrap().permissions().mode() & 0o777).collect();
    assert_eq!(modes, [0o700]);

    let (name, http) = ("odd\x1b[1m\u{9b}\r!", agent.http());
    let node = json!({"Node": name, "Address": "192.0.2.1", "NodeMeta": {"a": name},
        "Service": {"Service": name, "Tags": [name]}, "Check": {"Name": name, "Output": name}});
    for (path, body) in [
        ("/v1/catalog/register", node),
        ("/v1/agent/service/register", json!({"Name": name, "Check": {"TTL": "1h"}})),
        ("/v1/agent/maintenance?enable=true&reason=odd%1B", json!({})),
        ("/v1/txn", json!([{"KV": {"Verb": "set", "Key": name}}])),
    ] {
        assert_eq!(
            http.send("PUT", path, &[], &body.to_string()).await.unwrap().status,
            200,
            "{path}"
        );
    }
    let is_plain = |text: &str| !text.contains(['\x1b', '\u{9b}', '\r']);
    for line in [
        "catalog services -tags",
        "catalog nodes -detailed",
        "catalog instances",
        "kv get -keys",
        "kv get -recurse",
        "kv get -recurse -detailed",
        "kv export",
        "maint",
        "status",
        "status -json",
    ] {
        let words: Vec<_> = line.split(' ').collect();
        let (_, text) = command(&words, &[("CONSUL_HTTP_ADDR", &http.address().to_string())]).await;
        assert!(text.contains("odd") && is_plain(&text), "{line}: {text:?}");
    }
    assert!(is_plain(&agent.log()));
}

fn unpacked(archive: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(archive).read_to_end(&mut bytes).unwrap();
    bytes
}

/// Adds the name and the content of all files below a folder that this permission bit opens.
fn add_files(folder: &Path, bit: u32, places: &mut Vec<(String, Vec<u8>)>) {
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (path, metadata) = (entry.path(), entry.metadata().unwrap());
        let mode = metadata.permissions().mode();
        if metadata.is_dir() && mode & (bit >> 2) != 0 {
            add_files(&path, bit, places);
        } else if metadata.is_file() && mode & bit != 0 {
            places.push((path.display().to_string(), fs::read(path).unwrap()));
        }
    }
}
