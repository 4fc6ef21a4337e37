//! Who has sent a command.

use fleet_types::harms::Consent;

/// The caller of a command, as the server's API knows it.
#[derive(Clone, Debug, Default)]
pub struct Sender {
    /// How the history names the caller.
    pub author: String,
    /// Whether the caller's token may deploy only single projects.
    pub is_confined: bool,
    /// The harms that the caller has confirmed. `None` for a caller inside the program, whose commands are not checked.
    pub consent: Option<Consent>,
}
