//! Passes the calls of the Engine on to the agent.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use base::telemetry::{LogOptions, init_logs};
use bytes::Bytes;
use listenfd::ListenFd;
use overlay::AGENT_SOCKET;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::agent::{Agent, Probe};
use super::outage::{Outage, Service};
use super::stand_in;

/// The pause between two attempts of a call that waits.
const WAIT_PAUSE: Duration = Duration::from_millis(100);
/// How often the agent is looked for during an outage, while no call waits.
const RETURN_INTERVAL: Duration = Duration::from_millis(500);
/// The address may be another container's by the second time.
const NOT_REPEATED: &str = "IpamDriver.ReleaseAddress";

struct Proxy {
    agent: Agent,
    /// The call that has this lock waits for the agent, and all others wait for that call.
    outage: Mutex<Outage>,
}

/// Serves the socket that systemd has passed. After SIGTERM, it finishes the calls that it has accepted.
///
/// # Errors
///
/// There is no such socket.
pub async fn run() -> io::Result<()> {
    let socket = ListenFd::from_env().take_unix_listener(0)?.ok_or_else(|| {
        io::Error::other("systemd has passed no socket; portolan-networks.socket runs this command")
    })?;
    socket.set_nonblocking(true)?;
    let logs = LogOptions { level: "INFO".to_owned(), json: false, file: None, rotation: None };
    let _logs = init_logs(&logs).map_err(|error| io::Error::other(error.to_string()))?;
    let mut terminate = signal(SignalKind::terminate())?;
    let proxy = Arc::new(Proxy { agent: Agent::at(AGENT_SOCKET)?, outage: Mutex::default() });
    let router = Router::new().fallback(answer).with_state(Arc::clone(&proxy));
    let served = axum::serve(UnixListener::from_std(socket)?, router);
    let served = served.with_graceful_shutdown(async move {
        terminate.recv().await;
    });
    // Neither branch is dropped before the process ends.
    tokio::select! {
        outcome = served.into_future() => outcome,
        () = proxy.notice_returns() => Ok(()),
    }
}

async fn answer(State(proxy): State<Arc<Proxy>>, call: Uri, body: Bytes) -> Response {
    let call = stand_in::name(&call);
    let answer = match stand_in::constant(call) {
        Some(answer) => answer,
        None => proxy.pass_on(call, body).await.unwrap_or_else(|| stand_in::answer(call)),
    };
    stand_in::response(answer)
}

impl Proxy {
    /// The agent's answer. If the agent ends during the call, the next one gets it. That happens only
    /// once, because the call itself may end each agent.
    async fn pass_on(&self, call: &str, body: Bytes) -> Option<(StatusCode, Bytes)> {
        for _ in 0..2 {
            if !self.wait_for_agent().await {
                break;
            }
            match self.agent.call(call, body.clone()).await {
                Ok(answer) => return Some(answer),
                Err(error) => {
                    tracing::warn!(call, %error, "the agent has not answered a call");
                    if error.is_timeout() || (call == NOT_REPEATED && !error.is_connect()) {
                        break;
                    }
                }
            }
        }
        None
    }

    /// Returns whether the agent answers, at once or after the time that it may take.
    async fn wait_for_agent(&self) -> bool {
        if self.agent.probe().await == Probe::Answered {
            return true;
        }
        let mut outage = self.outage.lock().await;
        loop {
            // The probe comes last: the agent may have started while systemd was asked.
            let service = Service::ask().await;
            let probe = self.agent.probe().await;
            if probe == Probe::Answered {
                end(&mut outage);
                return true;
            }
            if !outage.is_worth_waiting(probe, service, Instant::now()) {
                if !std::mem::replace(&mut outage.is_reported, true) {
                    tracing::warn!(
                        "the agent does not answer; containers on its networks can stop, but not start"
                    );
                }
                return false;
            }
            sleep(WAIT_PAUSE).await;
        }
    }

    /// Ends an outage also if no call comes, so that the next one gets its full time. Never returns.
    async fn notice_returns(&self) {
        loop {
            sleep(RETURN_INTERVAL).await;
            let has_begun = self.outage.lock().await.has_begun();
            if has_begun && self.agent.probe().await == Probe::Answered {
                end(&mut *self.outage.lock().await);
            }
        }
    }
}

fn end(outage: &mut Outage) {
    if std::mem::take(outage).is_reported {
        tracing::info!("the agent answers again");
    }
}
