//! The answer of an agent, and how to recognize the answer of another server.
//!
//! At a wrong address there is often another HTTP server: a proxy, a web page, or the right agent
//! below another path. The answer of such a server must never be treated as an empty store or as a
//! successful write. So every answer must have the form that Consul's API always uses: the body is
//! JSON, `true`, `false` or empty. An answer with data that the servers store also has an index.

use std::fmt;

use anyhow::{Context as _, Result, anyhow, bail};
use serde::de::DeserializeOwned;

use super::hints::Cause;
use super::known_error::KnownError;

/// Maximum number of bytes that are shown of an error's text.
pub const ERROR_BYTES_MAX: usize = 64 << 10;

/// An HTTP response with its whole body.
#[derive(Debug)]
pub struct Answer {
    /// The URL of the request.
    pub(super) url: String,
    pub status: u16,
    pub index: Option<u64>,
    /// Whether the agent refuses because this is not the admin socket of a server.
    pub needs_admin_socket: bool,
    pub body: Vec<u8>,
}

impl Answer {
    /// Returns this answer, or the agent's error if the status is not 200.
    pub fn expect_ok(self) -> Result<Self> {
        let is_endpoint = !self.body.is_empty() && !self.is_unknown_path();
        match self.status {
            200 => Ok(self),
            404 if self.is_unknown_path() && self.url.contains("/v1/internal/datacenter") => {
                bail!(
                    "The agent runs a release that can't link datacenters. Upgrade and restart it"
                )
            }
            404 if !is_endpoint => Err(self.foreign("there is no such endpoint")),
            // Consul rejects a path with an unprintable character, and gives no reason.
            400 if self.body.is_empty() => {
                let why = "the name may contain a character that cannot be printed, which the agent \
                           does not accept in a path";
                bail!(StatusError::new(400, why.as_bytes()))
            }
            status => bail!(StatusError::new(status, &self.body)),
        }
    }

    /// Parses the body as JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|error| self.foreign(&error.to_string()))
    }

    /// Parses the body as JSON with data that the servers store. Such an answer must have an index.
    pub fn stored<T: DeserializeOwned>(&self) -> Result<T> {
        self.index.with_context(|| self.foreign("the answer has no index"))?;
        self.json()
    }

    /// Parses the body as a JSON list. An empty list is an error: use this where an agent always
    /// sends at least one item.
    pub fn list<T: DeserializeOwned>(&self) -> Result<Vec<T>> {
        let items: Vec<T> = self.json()?;
        if items.is_empty() { Err(self.foreign("the list is empty")) } else { Ok(items) }
    }

    /// Parses the answer to a write: true if the write was applied, false if the condition of the
    /// write did not hold.
    pub fn flag(&self) -> Result<bool> {
        match self.body.trim_ascii() {
            b"true" => Ok(true),
            b"false" => Ok(false),
            _ => Err(self.foreign("the answer is neither true nor false")),
        }
    }

    /// Checks the answer to a write for which an agent sends an empty body after success.
    pub fn expect_done(self) -> Result<()> {
        let done = self.expect_ok()?;
        if done.body.is_empty() { Ok(()) } else { Err(done.foreign("the answer is not empty")) }
    }

    /// Whether this program answers that it has no such endpoint.
    pub fn is_unknown_path(&self) -> bool {
        self.known_error() == Some(KnownError::NoEndpoint)
    }

    /// Whether the agent answers that the key does not exist: status 404, an empty body, and an
    /// index.
    pub fn is_no_key(&self) -> bool {
        self.status == 404 && self.body.is_empty() && self.index.is_some()
    }

    /// The agent's error, if it is one that a command may handle.
    pub fn known_error(&self) -> Option<KnownError> {
        // The body of a success may be large, and is never an error.
        if self.status == 200 {
            return None;
        }
        KnownError::from_text(self.status, &self.body)
    }

    /// The error for this answer if it does not come from an agent. `why` says how that was
    /// recognized.
    pub fn foreign(&self, why: &str) -> anyhow::Error {
        foreign(&self.url, self.status, why)
    }
}

/// The error for an answer that does not come from an agent, but from some other server. `why` says
/// how that was recognized.
pub fn foreign(url: &str, status: u16, why: &str) -> anyhow::Error {
    anyhow!(
        "{url} is not answered by the Consul API (status {status}: {why}); check the address of \
         the agent, --http-addr or CONSUL_HTTP_ADDR"
    )
}

/// An answer whose status is not 200. It is shown as Consul's command line shows it.
#[derive(Debug)]
pub struct StatusError {
    pub status: u16,
    /// The agent's reason.
    pub(super) text: String,
}

impl StatusError {
    pub fn new(status: u16, body: &[u8]) -> Self {
        let text = String::from_utf8_lossy(body.get(..ERROR_BYTES_MAX).unwrap_or(body));
        Self { status, text: text.into_owned() }
    }

    pub(super) fn cause(&self) -> Cause {
        match KnownError::from_text(self.status, self.text.as_bytes()) {
            Some(KnownError::NoLeader) => Cause::NoLeader,
            _ => Cause::Refused(self.status),
        }
    }
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Unexpected response code: {}", self.status)?;
        if self.text.is_empty() { Ok(()) } else { write!(f, " ({})", self.text) }
    }
}

impl std::error::Error for StatusError {}

/// Shows the agent's reason in an error without "Unexpected response code". It is for commands that Consul
/// lacks, so no script expects its words.
pub fn plain_error(error: anyhow::Error) -> anyhow::Error {
    if !error.chain().any(<dyn std::error::Error>::is::<StatusError>) {
        return error;
    }
    let parts = error.chain().map(|cause| match cause.downcast_ref::<StatusError>() {
        Some(StatusError { status, text }) if text.is_empty() => {
            format!("the agent answers with status {status}")
        }
        Some(StatusError { text, .. }) => text.clone(),
        None => cause.to_string(),
    });
    anyhow!(parts.collect::<Vec<_>>().join(": "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, index: Option<u64>, body: &str) -> Answer {
        Answer {
            url: "http://h/v1/x".to_owned(),
            status,
            index,
            needs_admin_socket: false,
            body: body.as_bytes().to_vec(),
        }
    }

    #[test]
    fn errors_contain_the_text_of_the_agent() {
        assert_eq!(StatusError::new(500, b"").to_string(), "Unexpected response code: 500");
        assert_eq!(StatusError::new(400, b"no").to_string(), "Unexpected response code: 400 (no)");
        let error = answer(404, None, "Query not found").expect_ok().unwrap_err().to_string();
        assert_eq!(error, "Unexpected response code: 404 (Query not found)");
    }

    #[test]
    fn an_agent_without_links_is_called_too_old() {
        let url = "http://h/v1/internal/datacenters".to_owned();
        let error =
            Answer { url, ..answer(404, None, "Invalid URL path") }.expect_ok().unwrap_err();
        assert!(error.to_string().ends_with("Upgrade and restart it"), "{error}");
    }

    #[test]
    fn answers_of_other_servers_are_rejected() {
        let page = "<html>hello</html>";
        for (what, result) in [
            ("no endpoint of Consul", answer(404, None, "").expect_ok().map(drop)),
            (
                "no endpoint of ours",
                answer(404, None, "Invalid URL path: not one").expect_ok().map(drop),
            ),
            ("no JSON", answer(200, Some(1), page).stored::<Vec<u8>>().map(drop)),
            ("other JSON", answer(200, Some(1), "{}").json::<Vec<u8>>().map(drop)),
            ("no index", answer(200, None, "[]").stored::<Vec<u8>>().map(drop)),
            ("no list", answer(200, None, "[]").list::<u8>().map(drop)),
            ("no flag", answer(200, None, page).flag().map(drop)),
            ("not done", answer(200, None, page).expect_done()),
        ] {
            let error = result.unwrap_err().to_string();
            assert!(error.starts_with("http://h/v1/x is not answered by the Consul API"), "{what}");
        }
        assert!(answer(404, Some(1), "").is_no_key());
        assert!(!answer(404, None, "").is_no_key());
        assert!(!answer(404, Some(1), page).is_no_key());
    }
}
