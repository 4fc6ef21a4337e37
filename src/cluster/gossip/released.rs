//! The functions of earlier releases whose errors are texts. Each one calls the function that has replaced it.

use base::lifecycle::Tasks;
use base::model::MemberList;
use base::reach::Detours;
use tokio::sync::watch;

use super::handle::{Gossip, Options, Sockets};

impl Gossip {
    /// [`Self::launch`] without detours, and with a text as its error.
    ///
    /// # Errors
    ///
    /// The text of that function's error.
    #[deprecated(note = "use `launch`")]
    pub fn start(
        options: Options,
        sockets: Sockets,
        members: watch::Sender<MemberList>,
        tasks: &Tasks,
    ) -> Result<Self, String> {
        Self::launch(options, sockets, members, Detours::default(), tasks)
            .map_err(|error| error.to_string())
    }

    /// [`Self::launch`] with a text as its error.
    ///
    /// # Errors
    ///
    /// The text of that function's error.
    #[deprecated(note = "use `launch`")]
    pub fn start_with_detours(
        options: Options,
        sockets: Sockets,
        members: watch::Sender<MemberList>,
        detours: Detours,
        tasks: &Tasks,
    ) -> Result<Self, String> {
        Self::launch(options, sockets, members, detours, tasks).map_err(|error| error.to_string())
    }

    /// [`Self::join_addresses`] with a text as its error.
    ///
    /// # Errors
    ///
    /// The text of that function's error.
    #[deprecated(note = "use `join_addresses`")]
    pub async fn join(&self, addresses: &[String]) -> Result<usize, String> {
        self.join_addresses(addresses).await.map_err(|error| error.to_string())
    }
}
