//! The program. All code is in the library, so that tests and benchmarks can use it.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Result<Vec<String>, OsString> =
        std::env::args_os().map(OsString::into_string).collect();
    match args {
        Ok(args) => {
            cli::run(&args, |config| portolan::node::run(config, args.get(2..).unwrap_or_default()))
        }
        // Don't replace the invalid bytes, because two different names could then become the same
        // name.
        Err(arg) => {
            drop(writeln!(std::io::stderr(), "An argument is not valid UTF-8: {}", arg.display()));
            ExitCode::FAILURE
        }
    }
}
