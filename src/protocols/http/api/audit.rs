//! Names the caller of a command, and logs the commands that change the fleet.
//!
//! The server knows the user at its admin socket, or the token. Over ssh, a whole team may be root there. So the command
//! line also says how it calls its user, and the name has both: `anna@laptop as root`. Only the last part is proven.

use controller::Sender;
use fleet_types::harms::Consent;
use http_server::Peer;
use nix::unistd::{Uid, User};

use super::call::Call;

/// Maximum length of a text that the caller chooses, in characters.
const TEXT_CHARS_MAX: usize = 100;

impl Call {
    /// How the log and the history name the caller.
    pub(super) fn caller(&self) -> String {
        let token = self.rights.as_ref().filter(|rights| !rights.is_anonymous());
        let proven = match (token, self.peer) {
            (_, Peer::Unix(process)) if self.common.guards.is_admin_socket => {
                user_name(process.uid())
            }
            (Some(rights), _) => format!("token {}", rights.accessor),
            (None, Peer::Unix(process)) => user_name(process.uid()),
            (None, _) => format!("a client at {}", self.quota.address),
        };
        match self.params.get("by").filter(|named| !named.is_empty()) {
            Some(named) => format!("{} as {proven}", plain(named)),
            None => proven,
        }
    }

    /// The caller, for the scheduler.
    pub(super) fn sender(&self) -> Sender {
        Sender {
            author: self.caller(),
            is_confined: self.scope().is_some(),
            consent: Some(Consent::of_list(self.params.get("accept").unwrap_or_default())),
        }
    }

    /// Logs a command before it is carried out. `subject` has names, and never a value.
    pub(super) fn log_command(&self, command: &str, subject: &str) {
        let caller = self.caller();
        let target = plain(&self.rest);
        tracing::info!(
            caller,
            command = plain(command),
            target,
            subject = plain(subject),
            "a command arrives"
        );
    }
}

fn user_name(uid: u32) -> String {
    let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
    user.map_or_else(|| format!("user {uid}"), |user| user.name)
}

/// Untrusted text that is short, and can't begin another line of the log.
fn plain(text: &str) -> String {
    text.chars().filter(|sign| !sign.is_control()).take(TEXT_CHARS_MAX).collect()
}
