//! Compares Portolan with Consul, etcd, ZooKeeper and unbound under the same load, on one machine.
//!
//! The systems take turns: A B C A B C. In a turn, the program starts three servers of one system
//! on empty disks, loads the data set, measures each row of the table for some seconds, and stops
//! the servers. Only the system under load runs. Pausing the others with SIGSTOP would keep their
//! memory in use, and their turn would begin with an election and with members that are marked as
//! failed. A new start gives every run the same conditions, and a true figure for idle memory.
//!
//! Portolan and Consul get the same command line and requests. etcd gets the same keys and values
//! in the same order over gRPC, with the same number of connections and one request at a time on
//! each. Most rows are a closed loop: a connection sends its next request when it has the response.
//! Their rates are the capacity of the system, and their latencies are those of a saturated system.
//! In the open-loop rows, requests follow a schedule, at a share of that capacity.
//!
//! Compare rates only within one table, never between machines. Other programs disturb the
//! processor time for a request least. To see how much of a ratio is noise, measure a program
//! against itself: give `--ours` and `--before` the same path.
//!
//! If several sizes are given, the data grows within a turn, and the rows run at each size. At the
//! end of a turn, all servers are killed and restarted with the largest size.
//!
//! Start reading in `run.rs`, which has the order of a turn, and in `rows.rs`, which lists the
//! rows.

mod access;
mod cluster;
mod comparison;
mod consul;
mod data;
mod deadline;
mod dns;
mod etcd;
mod etcd_api;
mod figures;
mod generator;
mod grpc;
mod histogram;
mod http;
mod leases;
mod load;
mod machine;
mod one_shot;
mod open_loop;
mod options;
mod plot;
mod processors;
mod report;
mod rows;
mod run;
mod steps;
mod sync_limit;
mod unbound;
mod worker;
mod zookeeper;
mod zookeeper_api;

use std::io::Write as _;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use tokio::signal::unix::{SignalKind, signal};

use options::Options;

fn main() -> ExitCode {
    match start(&Options::command().get_matches()) {
        Ok(table) => {
            // If the pipe is closed, there is no place to report the error.
            drop(writeln!(std::io::stdout().lock(), "{table}"));
            ExitCode::SUCCESS
        }
        Err(error) => {
            log(&format!("portolan-bench: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Runs all measurements on a new runtime and returns the table.
fn start(matches: &ArgMatches) -> anyhow::Result<String> {
    let options = Options::from_arg_matches(matches)?;
    options.check()?;
    options.check_used(matches)?;
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(options.client_threads)
        .enable_all()
        .build()
        .context("cannot start the load generator's threads")?
        .block_on(until_stopped(&options))
}

/// Runs all measurements, or fails at SIGINT or SIGTERM. In both cases the servers are killed.
async fn until_stopped(options: &Options) -> anyhow::Result<String> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    // Dropping the future cancels the measurement, and its clusters kill their processes.
    tokio::select! {
        table = run::measure_all(options) => table,
        _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted"),
        _ = terminate.recv() => anyhow::bail!("terminated"),
    }
}

/// Prints progress or a warning to stderr, so that stdout has only the table.
fn log(line: &str) {
    drop(writeln!(std::io::stderr().lock(), "{line}"));
}
