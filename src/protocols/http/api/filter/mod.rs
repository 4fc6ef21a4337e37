//! Selects the records of an answer with `?filter=<expression>`.
//!
//! `base::filter` parses the expression into a tree. `fields` lists the fields of each type of record.
//! `bind` looks up the expression's selectors in this list, and converts its values to the types of
//! the fields. The result is a function that tests a record directly, without converting it to JSON
//! first.
//!
//! Expressions come from clients, so their length, depth and patterns are limited, and patterns run
//! in linear time. The parser is hand-written because the grammar is short, and because errors must
//! name the position.
//! Source: Consul HTTP API, "Filtering". Corner cases were observed on Consul 1.8.7.

mod bind;
mod error;
mod fields;
#[cfg(feature = "fuzz")]
pub(super) mod fuzz;
mod mesh;
#[cfg(any(test, feature = "fuzz"))]
mod sample;
#[cfg(test)]
mod tests;

pub(super) use bind::{Fields, Filter};
pub(super) use fields::{catalog_service, check, instance, node, service};
