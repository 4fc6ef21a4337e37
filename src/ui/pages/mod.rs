//! The pages. Each asks the API and returns a `Page`; `table` says which has which name.
//!
//! A list has 50 rows on a page. A log has its times in UTC, and includes the last 20 removed containers on each of at most 10 hosts,
//! with the beginning of their id after the name. After an update was rolled back, the project's page has the last ten log lines of the
//! container that failed.
//!
//! Each change asks for confirmation. A key is saved or deleted only if it has not changed since it was opened, and the editor loads
//! the whole value, whatever its size.
//!
//! Control characters and marks of text direction appear as symbols, and terminal colours are left out. The pages load nothing from
//! other sites, follow the system's light or dark theme, and work by keyboard.

pub(crate) mod account;
mod commands;
mod container;
mod history;
mod hosts;
mod inventory;
mod key_edit;
mod keys;
mod logs;
mod notices;
mod overview;
mod project;
mod services;
mod table;
mod what_if;

pub(crate) use key_edit::unsaved;
pub(crate) use table::{Done, failure, show, submit};
