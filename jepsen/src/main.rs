//! `portolan-jepsen` runs real clusters under load and faults, and checks the histories.
//!
//! The exit code is 0 if everything is valid, 1 if something is invalid, and 2 if the result is
//! unknown. An unknown result also counts as a failure.

mod campaigns;
mod options;

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser as _;
use portolan_jepsen::power;
use portolan_jepsen::report::{Ledger, Validity};
use portolan_jepsen::run::{Guarantees, check_history, read_faults, read_history, run};

use options::{Command, Options};

fn main() -> ExitCode {
    match execute(Options::parse().command) {
        Ok(validity) => exit_code(validity),
        Err(error) => {
            drop(writeln!(std::io::stderr(), "portolan-jepsen: {error:#}"));
            exit_code(Validity::Unknown)
        }
    }
}

fn exit_code(validity: Validity) -> ExitCode {
    match validity {
        Validity::Valid => ExitCode::SUCCESS,
        Validity::Invalid => ExitCode::from(1),
        Validity::Unknown => ExitCode::from(2),
    }
}

fn execute(command: Command) -> anyhow::Result<Validity> {
    match command {
        Command::Run(args) => {
            let settings = args.settings()?;
            print(&settings.replay_command());
            let summary = run(&settings)?;
            print(&format!("{summary}history, faults, verdict: {}", settings.folder().display()));
            Ok(summary.verdict)
        }
        Command::Check(check) => {
            let mut guarantees = Guarantees::new(check.target, check.level());
            guarantees.faults = read_faults(check.file.parent().unwrap_or(Path::new(".")))?;
            let results = check_history(&read_history(&check.file)?, check.workload, &guarantees);
            print(&serde_json::to_string_pretty(&results)?);
            Ok(portolan_jepsen::report::validity(&results, &[]))
        }
        Command::Calibrate(args) => campaigns::calibrate(&args),
        Command::All(args) => campaigns::all(&args),
        Command::Soak(soak) => campaigns::soak(&soak),
        Command::Power(args) => {
            let report = power::run(&args.options()?)?;
            print(&serde_json::to_string_pretty(&report)?);
            Ok(match (report.is_valid(), report.findings.is_empty()) {
                (true, _) => Validity::Valid,
                (false, false) => Validity::Invalid,
                // The run made no power cut, or no write was acknowledged.
                (false, true) => Validity::Unknown,
            })
        }
        Command::Ledger { file } => {
            print(&Ledger::open(&file)?.totals().to_string());
            Ok(Validity::Valid)
        }
    }
}

/// Prints to standard output. Errors are ignored, because the reader may have closed the pipe.
fn print(text: &str) {
    drop(writeln!(std::io::stdout().lock(), "{}", text.trim_end()));
}
