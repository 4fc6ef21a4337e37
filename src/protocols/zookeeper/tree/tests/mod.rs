//! Tests of what the comparison with a real ZooKeeper can't see: rows, time, limits and restores.

mod caps;
mod cases;
mod fixture;
mod seeded;
