//! Compose projects on several hosts. Each file is one story, because a cluster takes a while to boot.

mod addresses;
mod alerts;
mod authority;
mod backups;
mod bucket;
mod commands;
mod exit_codes;
mod failover;
mod files;
mod fleet;
mod home;
mod images;
mod ingress;
mod load;
mod one_host;
mod outcome;
mod parity;
mod settings;
mod shop;
mod tokens;
mod updates;
mod upkeep;
mod usage;
mod volumes;
mod web;
mod webhook;
