//! Asks whether the proxy of an entry host answers at an address.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use base::http_client;
use reqwest::header::HOST;
use reqwest::redirect::Policy;

/// The path at which the proxy identifies itself.
pub const PROBE_PATH: &str = "/.well-known/portolan-ingress";
/// What the proxy answers there.
pub const PROBE_ANSWER: &str = "portolan";
/// How long an answer may take.
pub const ANSWER_MAX: Duration = Duration::from_secs(4);

/// What is at port 80 of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The proxy of an entry host.
    EntryHost,
    /// Another program.
    Other,
    /// The port is closed, or nothing answers in time.
    Nothing,
}

/// Sends a request for the host name `name` to port 80 of an address.
pub async fn ask(address: IpAddr, name: &str) -> Answer {
    let client = http_client::builder().redirect(Policy::none()).timeout(ANSWER_MAX).build();
    let Ok(client) = client else { return Answer::Nothing };
    let url = format!("http://{}{PROBE_PATH}", SocketAddr::new(address, 80));
    let Ok(mut answer) = client.get(url).header(HOST, name).send().await else {
        return Answer::Nothing;
    };
    match answer.chunk().await {
        Ok(Some(text)) if text == PROBE_ANSWER => Answer::EntryHost,
        _ => Answer::Other,
    }
}
