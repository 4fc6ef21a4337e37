//! Asks whether the proxy of an entry host answers at an address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use base::http_client;
use reqwest::Response;
use reqwest::header::{HOST, LOCATION};
use reqwest::redirect::Policy;

/// The name of the proxy's container, and of its bridge.
pub const CONTAINER: &str = "portolan-ingress";
/// The header in which the proxy names the options and settings that it has loaded.
pub const SETUP_HEADER: &str = "Portolan-Setup";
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

/// Sends a request for the host name `name` to port 80 of an address. Like an authority, it follows a CDN's
/// redirect to HTTPS, and accepts any certificate there.
pub async fn ask(address: IpAddr, name: &str) -> Answer {
    let Some(mut answer) = over_http(address, name).await else { return Answer::Nothing };
    let location = answer.headers().get(LOCATION);
    if location.is_some_and(|url| url.as_bytes().starts_with(format!("https://{name}").as_bytes()))
    {
        answer = over_https(address, name).await.unwrap_or(answer);
    }
    if is_proxy(&mut answer).await { Answer::EntryHost } else { Answer::Other }
}

/// What the proxy of this host has in [`SETUP_HEADER`]. `None` if it doesn't answer.
pub async fn running_setup() -> Option<String> {
    let mut answer = over_http(Ipv4Addr::LOCALHOST.into(), "localhost").await?;
    let id = answer.headers().get(SETUP_HEADER).and_then(|id| id.to_str().ok());
    let id = id.unwrap_or_default().to_owned();
    is_proxy(&mut answer).await.then_some(id)
}

fn client() -> reqwest::ClientBuilder {
    http_client::builder().redirect(Policy::none()).timeout(ANSWER_MAX)
}

async fn over_http(address: IpAddr, name: &str) -> Option<Response> {
    let url = format!("http://{}{PROBE_PATH}", SocketAddr::new(address, 80));
    client().build().ok()?.get(url).header(HOST, name).send().await.ok()
}

async fn over_https(address: IpAddr, name: &str) -> Option<Response> {
    let client =
        client().resolve(name, (address, 443).into()).tls_danger_accept_invalid_certs(true);
    client.build().ok()?.get(format!("https://{name}{PROBE_PATH}")).send().await.ok()
}

async fn is_proxy(answer: &mut Response) -> bool {
    matches!(answer.chunk().await, Ok(Some(text)) if text == PROBE_ANSWER)
}
