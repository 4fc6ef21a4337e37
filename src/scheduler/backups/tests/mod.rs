//! Scenarios of backups and restores.

mod copies;
mod coverage;
mod histories;
mod peers;
