//! The errors of an agent that a command handles, and that the HTTP API reports only as a text.
//!
//! Consul's API has no status or header of their own for them, and a command also talks to Consul and to earlier
//! releases. So these texts are a part of the protocol. This is the only file of the command line that reads them.

/// An error in the answer of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KnownError {
    /// This program has no such path. Consul's answer is empty instead.
    NoEndpoint,
    /// The agent reaches no leader.
    NoLeader,
    /// No member has the name.
    NoMember,
    /// No service of the agent has the id.
    NoService,
    /// No session has the id.
    NoSession,
}

impl KnownError {
    /// Recognizes an error by the status and the body of its answer.
    pub(super) fn from_text(status: u16, body: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(body);
        match status {
            404 if text.starts_with("Invalid URL path") => Some(Self::NoEndpoint),
            404 if text.starts_with("Unknown service") => Some(Self::NoService),
            404 if text.starts_with("Session id ") => Some(Self::NoSession),
            // Consul's agents put the way of the request before the reason.
            500 if text.ends_with("No cluster leader") => Some(Self::NoLeader),
            500 if text.ends_with("No known Consul servers") => Some(Self::NoLeader),
            400.. if text.contains("No node found with name") => Some(Self::NoMember),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_needs_both_its_status_and_its_text() {
        for (status, body, wanted) in [
            (
                404,
                "Invalid URL path: not a recognized HTTP API endpoint",
                Some(KnownError::NoEndpoint),
            ),
            (404, "Unknown service ID \"web\"", Some(KnownError::NoService)),
            (404, "Session id 'x' not found", Some(KnownError::NoSession)),
            (500, "rpc error making call: No cluster leader", Some(KnownError::NoLeader)),
            (500, "No known Consul servers", Some(KnownError::NoLeader)),
            (500, "agent: No node found with name 'old'", Some(KnownError::NoMember)),
            (404, "", None),
            (403, "No cluster leader", None),
        ] {
            assert_eq!(KnownError::from_text(status, body.as_bytes()), wanted, "{body}");
            assert_eq!(KnownError::from_text(200, body.as_bytes()), None, "{body}");
        }
    }
}
