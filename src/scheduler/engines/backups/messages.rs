//! Reads the sentences of restic. No other file does. Only versions from 0.17 on have exit codes for some failures.

use std::collections::VecDeque;

use serde_json::Value;

use super::error::Fault;

/// How many of the last messages an error has, and how many characters of each.
const LINES_MAX: usize = 4;
const LINE_CHARS_MAX: usize = 300;

/// The words that show each kind of failure, in lower case.
const SIGNS: [(Fault, &[&str]); 6] = [
    (Fault::Full, &["no space left", "insufficient storage", "quota", "minimum free"]),
    (
        Fault::Unreachable,
        &[
            "dial tcp",
            "connection re",
            "broken pipe",
            "timeout",
            "access denied",
            "permission denied",
            "stale file handle",
            "stdio connection",
            "file already closed",
            "service unavailable",
            "bad gateway",
            "internal server error",
        ],
    ),
    (Fault::Exists, &["already exists", "already initialized"]),
    (Fault::Locked, &["already locked", "invalid lock file"]),
    (Fault::WrongPassword, &["wrong password"]),
    (
        Fault::Damaged,
        &[
            "contains errors",
            "loadindex returned errors",
            "file is too short",
            "has zero size",
            "unexpected end of json",
            "invalid data returned",
            "is damaged",
            "not found in repository",
            "not found in index",
            "unknown blob",
            "index is not complete",
            "packs from index missing",
        ],
    ),
];

/// These show damage also if a request has failed in between.
const PROOFS: [&str; 4] =
    ["verification failed", "nonce is invalid", "unexpected file size", "pack id does not match"];

/// What a process has written to its standard error.
#[derive(Default)]
pub(super) struct Messages {
    last: VecDeque<String>,
    fault: Fault,
    has_proof: bool,
}

impl Messages {
    /// Takes a line. Returns whether it says that a request has failed and will be repeated.
    pub(super) fn add(&mut self, line: &[u8]) -> bool {
        // With `--json`, later versions wrap their messages.
        let wrapped: Value = serde_json::from_slice(line).unwrap_or_default();
        let message = wrapped["message"].as_str().or(wrapped["error"]["message"].as_str());
        let line = message.map_or_else(|| String::from_utf8_lossy(line), Into::into);
        self.fault = self.fault.min(fault_of(&line.to_lowercase()));
        self.has_proof |= PROOFS.iter().any(|proof| line.to_lowercase().contains(proof));
        let is_of_stack_trace = !line.contains(' ') || line.starts_with('\t');
        // `backup repair` takes the place of restic's own advice.
        if is_of_stack_trace
            || line.starts_with("restic ")
            || line.contains("troubleshooting guide")
            || line.contains("open an issue")
        {
            return false;
        }
        let retried =
            line.split_once("retrying after ").and_then(|(_, rest)| rest.split_once(": "));
        if retried.is_some() {
            self.last.clear();
        } else if self.last.len() == LINES_MAX {
            self.last.pop_front();
        }
        self.last.push_back(
            retried.map_or(&*line, |(_, cause)| cause).chars().take(LINE_CHARS_MAX).collect(),
        );
        retried.is_some()
    }

    pub(super) fn fault(&self, exit_code: Option<i32>) -> Fault {
        match exit_code {
            Some(3) => Fault::Incomplete,
            Some(10) => Fault::Missing,
            Some(11) => Fault::Locked,
            Some(12) => Fault::WrongPassword,
            _ if self.has_proof && matches!(self.fault, Fault::Unreachable | Fault::Other) => {
                Fault::Damaged
            }
            _ => self.fault,
        }
    }

    pub(super) fn text(self) -> String {
        Vec::from(self.last).join(" ")
    }
}

fn fault_of(line: &str) -> Fault {
    // The names of files and buckets are the user's.
    let words: Vec<_> =
        line.split_whitespace().filter(|word| !word.contains('/') || *word == "i/o").collect();
    let words = words.join(" ");
    let is_gone = words.contains("does not exist") || words.contains("no such file");
    if is_gone && words.contains("config file") {
        return Fault::Missing;
    } else if is_gone && line.contains("load(<data/") {
        return Fault::Damaged;
    }
    let found = SIGNS.iter().find(|(_, signs)| signs.iter().any(|sign| words.contains(sign)));
    found.map_or(Fault::Other, |(fault, _)| *fault)
}

/// Whether the program that has printed this for `restic version` has `restore --sparse`.
pub(super) fn restores_holes(version: &[u8]) -> bool {
    !version.starts_with(b"restic 0.14.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_report_the_same_faults() {
        // For each fault, the messages and the exit codes of 0.14.0 and of 0.18.1.
        for (expected, versions) in [
            (
                Fault::Missing,
                [
                    (
                        "Fatal: unable to open config file: stat /quota/config: no such file or directory",
                        1,
                    ),
                    (
                        r#"{"message_type":"exit_error","code":10,"message":"Fatal: repository does not exist"}"#,
                        10,
                    ),
                ],
            ),
            (
                Fault::Exists,
                [
                    ("Fatal: create repository at /quota failed: config file already exists", 1),
                    (
                        "Fatal: create repository at /r failed: Fatal: unable to open repository at /r: config file already exists",
                        1,
                    ),
                ],
            ),
            (
                Fault::WrongPassword,
                [
                    ("Fatal: wrong password or no key found", 1),
                    ("Fatal: wrong password or no key found", 12),
                ],
            ),
            (
                Fault::Damaged,
                [
                    (
                        "Pack ID does not match, want 3d9f35c9, got 3e4cbd10\nFatal: repository contains errors",
                        1,
                    ),
                    ("restic repair packs 3eb70db4\nFatal: repository contains errors", 1),
                ],
            ),
            (
                Fault::Damaged,
                [
                    (
                        "ignoring error for /s/f: ciphertext verification failed\nFatal: There were 2 errors",
                        1,
                    ),
                    (
                        "ignoring error for /timeout: decrypting blob <data/2b5416b0> from 3eb70db4 failed: ciphertext verification failed",
                        1,
                    ),
                ],
            ),
        ] {
            for (text, code) in versions {
                assert_eq!(read(text).fault(Some(code)), expected, "{text}");
            }
        }
    }

    #[test]
    fn a_target_that_goes_away_during_a_check_is_not_damaged() {
        let text = "Load(<data/2b>, 0, 0) returned error, retrying after 1s: connection refused\nFatal: repository contains errors";
        assert_eq!(read(text).fault(Some(1)), Fault::Unreachable);
        assert_eq!(
            read(&format!("pack 2b: unexpected file size: got 1, expected 9\n{text}")).fault(None),
            Fault::Damaged
        );
        assert_eq!(read(text).text(), "connection refused Fatal: repository contains errors");
    }

    fn read(text: &str) -> Messages {
        let mut messages = Messages::default();
        for line in text.lines() {
            messages.add(line.as_bytes());
        }
        messages
    }
}
