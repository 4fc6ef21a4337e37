//! Turns the outcome of a write into the protocol's response.

use std::cmp::Ordering;

use zookeeper_proto::{ErrorCode, Op, OpCode, OpResult, Response};
use zookeeper_tree::{Outcome, Write};

use super::backlog::Header;

/// A write that is under way.
pub(super) struct SentWrite {
    pub(super) header: Header,
    /// The operations of a `multi`.
    parts: Vec<OpCode>,
}

impl SentWrite {
    pub(super) fn new(header: Header, write: &Write) -> Self {
        let parts = match write {
            Write::Multi(changes) => changes.iter().map(Op::opcode).collect(),
            Write::One(_) | Write::Close => Vec::new(),
        };
        Self { header, parts }
    }

    pub(super) fn response(&self, outcome: Outcome) -> Response {
        match outcome {
            Outcome::Done => Response::Empty,
            Outcome::Created(path, _) if self.header.opcode == Some(OpCode::Create) => {
                Response::Path(path)
            }
            Outcome::Created(path, stat) => Response::Created(path, stat),
            Outcome::Stat(stat) => Response::Stat(stat),
            Outcome::Multi(outcomes) => Response::Multi(
                self.parts
                    .iter()
                    .zip(outcomes)
                    .map(|(opcode, outcome)| part(*opcode, outcome))
                    .collect(),
            ),
            Outcome::MultiFailed { index, error } => {
                let results = (0..self.parts.len()).map(|position| match position.cmp(&index) {
                    Ordering::Less => OpResult::RolledBack,
                    Ordering::Equal => OpResult::Failed(error),
                    Ordering::Greater => OpResult::Failed(ErrorCode::RuntimeInconsistency),
                });
                Response::Multi(results.collect())
            }
        }
    }
}

fn part(opcode: OpCode, outcome: Outcome) -> OpResult {
    match (opcode, outcome) {
        (OpCode::Create | OpCode::Create2, Outcome::Created(path, _)) => {
            OpResult::Created(path, None)
        }
        (_, Outcome::Created(path, stat)) => OpResult::Created(path, Some(stat)),
        (_, Outcome::Stat(stat)) => OpResult::DataSet(stat),
        (OpCode::Check, _) => OpResult::Checked,
        _ => OpResult::Deleted,
    }
}
