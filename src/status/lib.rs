//! Whether a cluster is well, and if not, what is wrong. `portolan status` and the web interface both show this.
//!
//! [`Report::read`] asks one agent through a [`Source`], and [`Report::problems`] judges its answers.

mod answers;
mod facts;
mod identity;
mod problems;
mod report;

pub use identity::{IdentityProblem, OwnIdentity};
pub use problems::{Problem, Subject, Urgency};
pub use report::{Report, Source};
