//! Parses Consul's boolean expressions, which `?filter` and the selectors of binding rules use.

mod error;
mod grammar;
mod quote;

pub use error::FilterError;
pub use grammar::{Condition, Expression, Operator, parse};
