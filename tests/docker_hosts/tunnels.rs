//! An administrator reaches the Docker Engine of every host through every server.

use std::path::Path;

use bollard::Docker;
use bollard::exec::StartExecResults;
use bollard::models::ExecConfig;
use engines::tunnel::{Link, engine_client};
use futures::TryStreamExt as _;
use portolan::lifecycle::Tasks;
use tokio::io::AsyncWriteExt as _;

use super::harness::{Engine, Host, Hosts, seconds};
use crate::secure::link_to_engines;

const LARGE_BYTES: usize = 100 << 20;

#[test]
fn each_server_leads_to_the_engine_of_each_host() {
    let Some(hosts) = Hosts::boot([Engine::V28, Engine::V26, Engine::V28]) else { return };
    let [h1, h2, h3] = hosts.all();
    start(h1, "create -traffic=false", "");
    let token = format!("portolan cluster token -config-dir={}", h1.file("config").display());
    let line = format!("{token} -http-addr=unix://{}", h1.file("admin.sock").display());
    let line = h1.wait_for_text(&line, "cluster join", seconds(30)).stdout;
    let line = line.split("cluster join ").nth(1).unwrap().split_whitespace().next().unwrap();
    start(h2, &format!("join {line}"), "-server");
    start(h3, &format!("join {line}"), "");
    h3.run("docker run -d --network none --name box box:1 sleep 600");
    let certified = format!(
        "PORTOLAN_HOST=unix://{} portolan node ls | grep -c 'alive.*certified'",
        h2.file("admin.sock").display()
    );
    h2.wait_for_text(&format!("echo hosts: $({certified})"), "hosts: 3", seconds(30));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let sockets = [h1.file("admin.sock"), h2.file("admin.sock")];
    let checks = async { tokio::time::timeout(seconds(90), Box::pin(check(&sockets))).await };
    runtime.block_on(checks).expect("a stream hangs");
}

fn start(host: &Host, command: &str, options: &str) {
    let [config, data, socket] = ["config", "agent", "admin.sock"].map(|name| host.file(name));
    let (config, data, socket) = (config.display(), data.display(), socket.display());
    host.run(&format!(
        r#"mkdir {config}; printf '%s\n' 'data_dir = "{data}"' 'admin_socket = "{socket}"' >{config}/own.hcl
           portolan cluster {command} -no-start -config-dir={config} -bind={}"#,
        host.address()
    ));
    host.start_agent(&format!("-config-dir={config} {options}"));
}

async fn check(sockets: &[impl AsRef<Path>]) {
    let tasks = Tasks::new();
    let mut last = None;
    for socket in sockets {
        let link = link_to_engines(socket.as_ref(), &tasks).await;
        for (host, is_old) in [("h1", false), ("h2", true), ("h3", false)] {
            let engine = connect(&link, host, &tasks).await;
            let info = engine.info().await.unwrap();
            assert_eq!(info.name.as_deref(), Some(host));
            assert_eq!(info.server_version.unwrap().starts_with("26."), is_old, "{host}");
            last = Some(engine);
        }
        let refusal = link.open("h4").await.unwrap_err().to_string();
        assert!(refusal.contains("no host \"h4\""), "{refusal}");
    }

    // `wc` prints only after the end of its input, and `echo` reads none of it.
    let (engine, large) = (last.unwrap(), vec![7; LARGE_BYTES]);
    assert_eq!(exec(&engine, "wc -c", &large).await, format!("{LARGE_BYTES}\n").as_bytes());
    assert_eq!(exec(&engine, "echo done", &large[..4 << 20]).await, b"done\n");
    let zeros = exec(&engine, &format!("head -c {LARGE_BYTES} /dev/zero"), &[]).await;
    assert_eq!(zeros.len(), LARGE_BYTES);
}

async fn connect(link: &Link, host: &'static str, tasks: &Tasks) -> Docker {
    let link = link.clone();
    let open = move || {
        let link = link.clone();
        async move { link.open(host).await }
    };
    engine_client(tasks, open).await.unwrap()
}

/// Returns the output of a command in the container `box`.
async fn exec(engine: &Docker, command: &str, bytes: &[u8]) -> Vec<u8> {
    let config = ExecConfig {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        cmd: Some(command.split(' ').map(str::to_owned).collect()),
        ..ExecConfig::default()
    };
    let id = engine.create_exec("box", config).await.unwrap().id;
    let started = engine.start_exec(&id, None).await.unwrap();
    let StartExecResults::Attached { output, mut input } = started else { panic!("detached") };
    input.write_all(bytes).await.unwrap();
    input.shutdown().await.unwrap();
    output.map_ok(|part| part.into_bytes().to_vec()).try_concat().await.unwrap()
}
