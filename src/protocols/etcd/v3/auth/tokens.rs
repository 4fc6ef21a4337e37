//! The tokens of users who have logged in.

use base::model::ClusterTime;
use base::space::RowChange;
use serde::{Deserialize, Serialize};

use super::{Auth, AuthOperation};

/// The number of tokens. Another login ends the token that would expire first.
const TOKENS_MAX: usize = 100_000;
/// The number of tokens that one operation lets expire.
const EXPIRIES_MAX: usize = 1000;

/// The SHA-256 of a token's secret.
pub type TokenDigest = [u8; 32];

/// What is stored about a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The name of the user.
    pub user: String,
    /// When the token expires, unless it is renewed.
    pub deadline: ClusterTime,
}

impl Auth {
    /// Looks up a token.
    pub fn token(&self, digest: &TokenDigest) -> Option<&Token> {
        self.tokens.get(digest)
    }

    /// The number of the last login. A token with a higher number hasn't reached this replica yet.
    pub fn logins(&self) -> u64 {
        self.header.logins
    }

    /// Whether any token can expire.
    pub fn has_deadlines(&self) -> bool {
        !self.deadlines.is_empty()
    }

    /// The operation that removes expired tokens, if there are any.
    pub fn due(&self, now: ClusterTime) -> Option<AuthOperation> {
        (self.deadlines.first()?.0 <= now).then_some(AuthOperation::ExpireTokens)
    }

    pub(super) fn add_token(
        &mut self,
        digest: TokenDigest,
        token: Token,
        changes: &mut Vec<RowChange>,
    ) {
        if self.tokens.len() >= TOKENS_MAX
            && let Some(&(_, oldest)) = self.deadlines.first()
        {
            changes.push(self.set_token(oldest, None));
        }
        self.header.logins = self.header.logins.saturating_add(1);
        changes.extend([self.set_token(digest, Some(token)), self.save_header()]);
    }

    pub(super) fn renew_token(
        &mut self,
        digest: TokenDigest,
        deadline: ClusterTime,
    ) -> Option<RowChange> {
        let user = self.token(&digest).filter(|token| token.deadline < deadline)?.user.clone();
        Some(self.set_token(digest, Some(Token { user, deadline })))
    }

    pub(super) fn expire_tokens(&mut self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        for _ in 0..EXPIRIES_MAX {
            match self.deadlines.first() {
                Some(&(deadline, digest)) if deadline <= now => {
                    changes.push(self.set_token(digest, None));
                }
                _ => break,
            }
        }
    }

    pub(super) fn remove_tokens(
        &mut self,
        ends: impl Fn(&Token) -> bool,
        changes: &mut Vec<RowChange>,
    ) {
        let ended = self.tokens.iter().filter(|(_, token)| ends(token));
        let digests: Vec<_> = ended.map(|(digest, _)| *digest).collect();
        changes.extend(digests.into_iter().map(|digest| self.set_token(digest, None)));
    }
}
