//! Tests of the whole store: golden scripts of commands, restarts, checkpoints, and random walks.

mod durability;
mod language;
mod pins;
mod reserved;
mod scripts;
mod show;
mod undo;
mod walk;
