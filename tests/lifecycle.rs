//! Tests how an agent starts, reloads and stops, as a service manager sees it.

use std::time::Duration;

use tempfile::TempDir;
use tokio::net::UnixDatagram;
use tokio::time::{Instant, timeout};

use crate::harness::{Agent, Role, free_address, is_consul, until};

const LIMIT: Duration = Duration::from_secs(30);

/// A stand-in for systemd's notification socket.
struct Manager {
    socket: UnixDatagram,
    folder: TempDir,
}

impl Manager {
    fn new() -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let socket = UnixDatagram::bind(folder.path().join("notify")).expect("a socket");
        Self { socket, folder }
    }

    fn path(&self) -> String {
        self.folder.path().join("notify").display().to_string()
    }

    /// Waits for a notification that contains this line.
    async fn receives(&self, line: &str) {
        let mut buffer = [0; 4096];
        let wait = async {
            loop {
                let length = self.socket.recv(&mut buffer).await.expect("a report");
                let text = String::from_utf8_lossy(&buffer[..length]);
                if text.lines().any(|found| found == line) {
                    return;
                }
            }
        };
        timeout(LIMIT, wait).await.unwrap_or_else(|_| panic!("no notification contains {line}"));
    }
}

#[tokio::test]
async fn systemd_is_notified_of_each_state_change() {
    if is_consul() {
        return;
    }
    let manager = Manager::new();
    // This agent finds no server, and is ready nevertheless: its clients get clear errors.
    let role = Role::Client { join: vec![free_address()] };
    let agent = Agent::new("h1", free_address(), &role, &[]);
    let agent = agent.with_variable("NOTIFY_SOCKET", manager.path());
    // So the signal for the reload arrives right after the first report.
    let agent = agent.with_variable("FAILPOINTS", "start.ready.after=sleep(1000)".to_owned());
    let mut agent = agent.with_variable("WATCHDOG_USEC", "200000".to_owned());
    agent.start();
    manager.receives("FDSTORE=1").await;
    manager.receives("READY=1").await;
    manager.receives("WATCHDOG=1").await;
    agent.reload();
    manager.receives("RELOADING=1").await;
    manager.receives("READY=1").await;
    agent.terminate();
    manager.receives("STOPPING=1").await;
    assert!(agent.wait_for_exit().await.success());
}

/// After leaving, a server serves for the drain time, because others still send it requests.
#[tokio::test]
async fn a_reload_does_not_cut_the_drain_time_short() {
    if is_consul() {
        return;
    }
    let drain = r#"performance { leave_drain_time = "3s" } leave_on_terminate = true"#;
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut agent = Agent::new("n1", free_address(), &role, &[drain]);
    agent.start();
    agent.wait_until_ready().await;
    let http = agent.http();
    agent.terminate();
    let left = || async { agent.log().contains("serving the last requests").then_some(()) };
    until("the server has left", LIMIT, left).await;
    let began = Instant::now();
    agent.reload();
    let reply = http.put("/v1/agent/reload", "").await;
    assert!(reply.took < Duration::from_secs(1), "the request waited for {:?}", reply.took);
    assert_eq!(reply.status, 500, "{}", reply.text());
    assert!(agent.wait_for_exit().await.success());
    assert!(began.elapsed() > Duration::from_secs(2), "stopped after {:?}", began.elapsed());
}
