//! Tests of the state machine through its operations and rows.

mod cases;
mod fixture;
mod model;
