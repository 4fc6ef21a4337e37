//! Checks locks with and without fencing tokens.
//!
//! A new holder's token must be higher than every token issued before its request, and no two
//! sessions may get the same token. The resource must reject a token after it has accepted a higher
//! one, and may reject a token only if it has received a higher one. Every token that is used must
//! have been issued before.
//!
//! Unfenced uses are the negative control: the checker reports accepted uses by different sessions
//! that overlap. No lock service can prevent them if a holder can be paused. A run that pauses
//! holders and finds no overlap has therefore tested nothing.
//!
//! Sources: Kleppmann, How to do distributed locking (2016); Jepsen's etcd 3.4.3 analysis.

use std::collections::BTreeMap;

use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Answer, Op, Outcome};

/// Selects the uses to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether uses without a token are checked too.
    pub unfenced: bool,
}

impl Default for Options {
    /// Checks all uses.
    fn default() -> Self {
        Self { unfenced: true }
    }
}

/// An operation and its fencing token.
#[derive(Clone, Copy)]
struct TokenOp {
    op_index: usize,
    token: u64,
}

#[derive(Default)]
struct Lock<'a> {
    holders: Vec<(TokenOp, &'a str)>,
    accepted: Vec<TokenOp>,
    rejected: Vec<TokenOp>,
    /// The uses that may have reached the resource.
    attempted: Vec<TokenOp>,
    unfenced: Vec<(usize, &'a str)>,
    /// Whether an acquire had an unknown outcome, so that a token may be missing from the history.
    unknown: bool,
}

/// Checks [`Action::Acquire`], [`Action::Use`] and [`Action::UseUnfenced`]. Returns
/// [`Verdict::Unknown`] if no use of the resource completed.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let mut checked = 0;
    for lock in collect(ops, options).values() {
        checked += lock.accepted.len() + lock.rejected.len() + lock.unfenced.len();
        lock.check_tokens_increase(ops, &mut findings);
        lock.check_tokens_were_issued(ops, &mut findings);
        lock.check_stale_tokens_rejected(ops, &mut findings);
        lock.check_rejections(ops, &mut findings);
        lock.check_no_overlap(ops, &mut findings);
    }
    findings.verdict(checked)
}

fn collect<'a>(ops: &'a [Op], options: &Options) -> BTreeMap<&'a str, Lock<'a>> {
    let mut locks: BTreeMap<&str, Lock<'_>> = BTreeMap::new();
    for (op_index, op) in ops.iter().enumerate() {
        match (&op.action, &op.outcome) {
            (
                Action::Acquire { key, session },
                Outcome::Ok(Answer::Acquired { token: Some(token) }),
            ) => {
                let holder = (TokenOp { op_index, token: *token }, session.as_str());
                locks.entry(key).or_default().holders.push(holder);
            }
            (Action::Acquire { key, .. }, Outcome::Unknown { .. }) => {
                locks.entry(key).or_default().unknown = true;
            }
            (Action::Use { key, token }, outcome) => {
                let lock = locks.entry(key).or_default();
                let token_op = TokenOp { op_index, token: *token };
                match outcome {
                    Outcome::Ok(Answer::Used { accepted: true }) => lock.accepted.push(token_op),
                    Outcome::Ok(_) => lock.rejected.push(token_op),
                    Outcome::Failed { .. } => continue,
                    Outcome::Unknown { .. } => {}
                }
                lock.attempted.push(token_op);
            }
            (
                Action::UseUnfenced { key, session },
                Outcome::Ok(Answer::Used { accepted: true }),
            ) if options.unfenced => {
                locks.entry(key).or_default().unfenced.push((op_index, session));
            }
            _ => {}
        }
    }
    locks
}

impl Lock<'_> {
    fn check_tokens_increase(&self, ops: &[Op], findings: &mut Findings<'_>) {
        let mut owners: BTreeMap<u64, (usize, &str)> = BTreeMap::new();
        for (token_op, session) in &self.holders {
            let (first, owner) =
                owners.entry(token_op.token).or_insert((token_op.op_index, session));
            if owner != session {
                let message = format!("two sessions hold the token {}", token_op.token);
                findings.add(message, &[*first, token_op.op_index]);
            }
        }
        let all: Vec<TokenOp> = self.holders.iter().map(|(token_op, _)| *token_op).collect();
        let sessions: BTreeMap<usize, &str> =
            self.holders.iter().map(|(token_op, session)| (token_op.op_index, *session)).collect();
        highest_before(ops, &all, &all, |high, token_op| {
            let same = sessions[&high.op_index] == sessions[&token_op.op_index]
                && high.token == token_op.token;
            if high.token >= token_op.token && !same {
                let message = format!("token {} came after token {}", token_op.token, high.token);
                findings.add(message, &[high.op_index, token_op.op_index]);
            }
        });
    }

    fn check_tokens_were_issued(&self, ops: &[Op], findings: &mut Findings<'_>) {
        if self.unknown {
            return;
        }
        let mut first: BTreeMap<u64, usize> = BTreeMap::new();
        for (token_op, _) in &self.holders {
            let op_index = first.entry(token_op.token).or_insert(token_op.op_index);
            if ops[token_op.op_index].invoked < ops[*op_index].invoked {
                *op_index = token_op.op_index;
            }
        }
        for token_op in &self.accepted {
            match first.get(&token_op.token) {
                None => {
                    let message = format!("token {} was used but never issued", token_op.token);
                    findings.add(message, &[token_op.op_index]);
                }
                Some(&acquire_op) if ops[acquire_op].invoked > ops[token_op.op_index].completed => {
                    let message =
                        format!("token {} was used before it was requested", token_op.token);
                    findings.add(message, &[token_op.op_index, acquire_op]);
                }
                Some(_) => {}
            }
        }
    }

    fn check_stale_tokens_rejected(&self, ops: &[Op], findings: &mut Findings<'_>) {
        highest_before(ops, &self.accepted, &self.accepted, |high, token_op| {
            if high.token > token_op.token {
                let message = format!(
                    "the resource accepted the stale token {} after {}",
                    token_op.token, high.token
                );
                findings.add(message, &[high.op_index, token_op.op_index]);
            }
        });
    }

    fn check_rejections(&self, ops: &[Op], findings: &mut Findings<'_>) {
        let mut attempted: Vec<(u64, u64)> = self
            .attempted
            .iter()
            .map(|token_op| (ops[token_op.op_index].invoked, token_op.token))
            .collect();
        attempted.sort_unstable();
        let mut highest = 0;
        for (_, token) in &mut attempted {
            highest = highest.max(*token);
            *token = highest;
        }
        for token_op in &self.rejected {
            let before = attempted
                .partition_point(|(invoked, _)| *invoked < ops[token_op.op_index].completed);
            if before == 0 || attempted[before - 1].1 <= token_op.token {
                let message = format!(
                    "the resource refused the token {} without having seen a higher one",
                    token_op.token
                );
                findings.add(message, &[token_op.op_index]);
            }
        }
    }

    fn check_no_overlap(&self, ops: &[Op], findings: &mut Findings<'_>) {
        let mut uses = self.unfenced.clone();
        uses.sort_by_key(|(op_index, _)| ops[*op_index].invoked);
        // It is enough to compare later uses with the two sessions whose uses end last.
        let mut ends: Vec<(usize, &str)> = Vec::new();
        for (op_index, session) in uses {
            for (other, owner) in &ends {
                if *owner != session && ops[*other].completed > ops[op_index].invoked {
                    let message = "two sessions used the resource at once".to_owned();
                    findings.add(message, &[*other, op_index]);
                }
            }
            ends.push((op_index, session));
            ends.sort_by_key(|(op_index, _)| std::cmp::Reverse(ops[*op_index].completed));
            let mut seen: Vec<&str> = Vec::new();
            ends.retain(|(_, owner)| {
                !seen.contains(owner) && {
                    seen.push(owner);
                    true
                }
            });
            ends.truncate(2);
        }
    }
}

/// For each operation in `targets`, calls `visit` with the highest token in `known` that had
/// completed before the operation was invoked.
fn highest_before(
    ops: &[Op],
    known: &[TokenOp],
    targets: &[TokenOp],
    mut visit: impl FnMut(TokenOp, TokenOp),
) {
    let mut known = known.to_vec();
    known.sort_by_key(|token_op| ops[token_op.op_index].completed);
    let mut targets = targets.to_vec();
    targets.sort_by_key(|token_op| ops[token_op.op_index].invoked);
    let mut past = known.into_iter().peekable();
    let mut highest: Option<TokenOp> = None;
    for token_op in targets {
        while let Some(done) =
            past.next_if(|done| ops[done.op_index].completed < ops[token_op.op_index].invoked)
        {
            if highest.is_none_or(|high| done.token > high.token) {
                highest = Some(done);
            }
        }
        if let Some(high) = highest {
            visit(high, token_op);
        }
    }
}
