//! Answers questions about names in the agent's own domains, for callers that receive the messages
//! themselves and ask another server about all other names.

use std::net::Ipv4Addr;
use std::sync::Arc;

use super::catalog::ClusterCatalog;
use super::response::Transport;
use super::server::Server;

/// The names in the agent's own domains. Cheap to clone.
#[derive(Clone)]
pub struct LocalNames {
    server: Arc<Server<ClusterCatalog>>,
}

impl LocalNames {
    pub(super) fn new(server: Arc<Server<ClusterCatalog>>) -> Self {
        Self { server }
    }

    /// Whether this message is a question about a name in one of the agent's own domains.
    pub fn is_local(&self, message: &[u8]) -> bool {
        self.server.resolver().is_local(message)
    }

    /// The response to a question. Returns `None` if the message is no question.
    pub async fn respond(&self, question: &[u8], transport: Transport) -> Option<Vec<u8>> {
        // The address would only count if this server forwarded the question.
        let client = (Ipv4Addr::LOCALHOST, 0).into();
        self.server.respond(question, transport, client).await
    }
}
