//! Takes the errors of the Engine and of hooks out of texts for alerts, logs, and tokens that only read.
//!
//! Such an error may quote a command, a path or an option, and so any value of `.env`. No host knows which parts came
//! from there, and the Engine escapes and shortens them. So nothing is searched and masked: the whole error is
//! dropped, and only a phrase from a fixed list remains. Records keep the error for administrators.
//! A [`Sentence`](crate::reasons::Sentence) remembers where it quotes one.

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
