//! The result of a checker.

use serde::Serialize;

use crate::history::Op;

/// A checker's verdict on a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum Verdict {
    /// The history satisfies the guarantees.
    Valid,
    /// The history violates the guarantees.
    Invalid {
        /// Between one and a hundred violations, earliest first.
        findings: Vec<Finding>,
    },
    /// The checker could not decide, or had too little to check. Such a run counts as failed.
    Unknown {
        /// Why the checker could not decide.
        #[serde(rename = "why")]
        reason: String,
    },
}

/// One violation, with the operations that demonstrate it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// A sentence that describes the violation.
    #[serde(rename = "what")]
    pub message: String,
    /// The operations that contradict each other, in invocation order.
    pub ops: Vec<Op>,
}
