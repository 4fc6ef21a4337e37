//! Turns the outcome of a handler into an HTTP response: adds headers, compresses the body, and
//! encodes an answer only once for identical blocking reads.

mod build;
mod encodings;
pub(super) mod gzip;

pub(super) use build::{Extras, plain_text, redirect, respond, response};
pub(super) use encodings::{Encoded, Encodings, estimate, form};
