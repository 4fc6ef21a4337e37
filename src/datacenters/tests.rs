//! Tables for the decisions without I/O.
