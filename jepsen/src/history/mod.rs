//! The history of a run: one record for each client operation, and the file formats.
//!
//! This module only records what happened. The checkers decide whether it was correct.

mod edn;
mod events;
mod lines;
mod op;
mod register;

pub use edn::{write_appends, write_registers};
pub use events::{Event, Message};
pub use lines::{BadLine, LINE_BYTES_MAX, Lines, write_line};
pub use op::{Action, Answer, Condition, Instance, Level, ListStep, Op, Outcome, Write};
pub use register::{Access, Completion, RegisterOp, accesses};
