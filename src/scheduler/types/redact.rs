//! Takes the errors of the Engine and of hooks out of texts for alerts, logs, and tokens that only read.
//!
//! Such an error may quote a command, a path or an option, and so any value of `.env`. No host knows which parts came
//! from there, and the Engine escapes and shortens them. So nothing is searched and masked: the whole error is
//! dropped, and only a phrase from a fixed list remains. Records keep the error for administrators.

/// What comes before a host's error in the sentence about a container.
pub(crate) const CANT_START: &str = "can't start: ";
/// The same for the run of a job.
pub const NOT_STARTED: &str = "has not started: ";

/// The usual causes, as the Engine, runc and a host write them. The first one that an error has counts.
const CAUSES: [&str; 25] = [
    "pre_start",
    "post_start exited",
    "pre_stop exited",
    "post_start",
    "pre_stop",
    "the Docker Engine doesn't answer",
    "executable file not found",
    "exec format error",
    "port is already allocated",
    "address already in use",
    "cannot assign requested address",
    "no space left on device",
    "cannot allocate memory",
    "bind source path does not exist",
    "error while mounting volume",
    "failed to mount local volume",
    "failed to initialize logging driver",
    "could not select device driver",
    "unable to find user",
    "unable to find group",
    "no such file or directory",
    "not a directory",
    "read-only file system",
    "permission denied",
    "operation not permitted",
];

/// What everybody may know of a host's error.
pub fn cause(error: &str) -> &'static str {
    let known = CAUSES.into_iter().find(|cause| error.contains(cause));
    known.unwrap_or("an error that may quote secrets")
}

/// A sentence without the host's error that it quotes. Records store such sentences as text, in which the end of
/// the error is not marked, so all that follows it is dropped too.
pub fn sentence(text: &str) -> String {
    let quotes = [CANT_START, NOT_STARTED].map(|mark| Some(text.find(mark)? + mark.len()));
    let Some(at) = quotes.into_iter().flatten().min() else { return text.to_owned() };
    let (own, error) = text.split_at(at);
    format!("{own}{}; \"portolan status\" on a server has the details", cause(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Trouble;

    #[test]
    fn only_a_known_phrase_of_an_error_remains() {
        for (error, expected) in [
            (
                r#"exec: "db -p hush": executable file not found in $PATH"#,
                "executable file not found",
            ),
            (
                "post_start exited with 1: hush has not started: permission denied",
                "post_start exited",
            ),
            ("hush can't start: hush", "an error that may quote secrets"),
        ] {
            let shown = sentence(&format!("db-1 {}", Trouble::Error(error.to_owned())));
            assert!(shown.starts_with(&format!("db-1 can't start: {expected};")), "{shown}");
            assert!(!shown.contains("hush"), "{shown}");
            assert_eq!(sentence(&shown), shown, "an open alert passes again");
        }
        assert_eq!(sentence("db-1 has no place: h1 is full"), "db-1 has no place: h1 is full");
    }
}
