//! `compose`: runs Compose projects on the fleet, with the commands and flags of Docker Compose.
//!
//! `commands.rs` has the table of commands. Each command gets an `Invocation`, which loads the project and
//! opens the `Fleet`, the connection to a server. Through that server, commands also reach the Docker
//! Engine of every host. The library `deploy` prepares and follows changes; this crate has their flags, and prints.

mod abort;
mod archive;
mod arguments;
mod attach;
mod attach_command;
mod build;
mod commands;
mod commit;
mod config;
mod config_lists;
mod container_fields;
mod containers;
mod conversion;
mod cp;
mod deployment;
mod docker_client;
mod docker_settings;
mod down;
mod engine_calls;
mod events;
mod exec;
mod export;
mod failover;
mod foreground;
mod format;
mod frames;
mod history;
mod home;
mod home_paths;
mod image_list;
mod images;
mod invocation;
mod json_progress;
mod left_out;
mod lifecycle;
mod linked_folder;
mod log_lines;
mod log_printer;
mod log_reader;
mod logs;
mod network_changes;
mod one_off;
mod output;
mod past_events;
mod peers;
mod port;
mod preparation;
mod progress;
mod project_list;
mod proxy;
mod ps;
mod pull;
mod push;
mod removal;
mod renewal;
mod rm;
mod run;
mod saved_logs;
mod secret;
mod signals;
mod stats;
mod subnets;
mod table;
mod terminal;
mod top;
mod up;
mod version;
mod volume_changes;
mod volume_list;
mod wait;

pub use table::{GROUP, intercept};
