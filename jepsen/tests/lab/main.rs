//! Tests the lab's fault injection. Each test shows that a fault has its effect, and no other.

mod clock;
mod disk;
mod harness;
mod limits;
mod link_quality;
mod nemesis;
mod network;
mod power;
mod process;
