//! The texts in the outputs of checks. Errors and durations have the same form as in Consul, which
//! uses Go's standard library.

use std::io;
use std::time::Duration;

use base::model::CheckStatus;

use super::super::disk::CheckResult;

/// A critical result.
pub(super) fn critical(output: impl Into<String>) -> CheckResult {
    CheckResult { status: CheckStatus::Critical, output: output.into() }
}

/// A passing result.
pub(super) fn passing(output: impl Into<String>) -> CheckResult {
    CheckResult { status: CheckStatus::Passing, output: output.into() }
}

/// The result of a check that ran a program, from the exit code and the output. A program that a
/// signal ended has no exit code.
pub(super) fn of_program(code: Option<i64>, output: String) -> CheckResult {
    let status = match code {
        Some(0) => CheckStatus::Passing,
        Some(1) => CheckStatus::Warning,
        _ => CheckStatus::Critical,
    };
    CheckResult { status, output }
}

/// The result of a check whose program was still running after `time_limit`.
pub(super) fn program_timed_out(time_limit: Duration, output: &str) -> CheckResult {
    let parted = if output.is_empty() { "" } else { "\n\n" };
    critical(format!(
        "Timed out ({}) running check{parted}{output}",
        units::duration::format(time_limit)
    ))
}

/// The text that says why a connection has failed.
pub(super) fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connect: connection refused".to_owned(),
        io::ErrorKind::HostUnreachable => "connect: no route to host".to_owned(),
        io::ErrorKind::NetworkUnreachable => "connect: network is unreachable".to_owned(),
        io::ErrorKind::TimedOut => "connect: connection timed out".to_owned(),
        _ => plain(error),
    }
}

/// The text that says why a connection to `host:port` over `network` has failed, as in Consul.
pub(super) fn dial_failed(network: &str, address: &str, error: &io::Error) -> String {
    const UNKNOWN: &str = "failed to lookup address information: ";
    let text = error.to_string();
    let Some(why) = text.strip_prefix(UNKNOWN) else {
        return format!("dial {network} {address}: {}", reason(error));
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let unknown = ["Name or service not known", "No address associated with hostname"];
    let why = if unknown.contains(&why) { "no such host" } else { why };
    format!("dial {network}: lookup {host}: {why}")
}

/// The text of a system error, without the capital letter and the number that Rust adds.
pub(in super::super) fn plain(error: &io::Error) -> String {
    let text = error.to_string();
    let Some((bare, _)) = text.split_once(" (os error") else { return text };
    let mut letters = bare.chars();
    letters.next().map_or_else(String::new, |first| first.to_lowercase().chain(letters).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_host_is_named() {
        let error =
            io::Error::other("failed to lookup address information: Name or service not known");
        assert_eq!(dial_failed("tcp", "a.b:1", &error), "dial tcp: lookup a.b: no such host");
        let error = io::Error::from(io::ErrorKind::ConnectionRefused);
        let refused = "dial tcp a.b:1: connect: connection refused";
        assert_eq!(dial_failed("tcp", "a.b:1", &error), refused);
    }

    #[test]
    fn system_errors_have_no_number() {
        let error = io::Error::from_raw_os_error(2);
        assert_eq!(plain(&error), "no such file or directory");
        assert_eq!(plain(&io::Error::other("Own Words")), "Own Words");
    }
}
