//! How many files and connections this process may have open, and how many the programs that it
//! starts.

use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::process::Command;

/// The limit before [`raise_open_files_limit`] changed it.
static ORIGINAL: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit of open files to the hard limit.
///
/// The usual soft limit, 1,024, protects programs that use `select`. For this agent it is too low,
/// because every blocking query keeps a connection open. The programs of checks and watches get the
/// original limit, see [`restore_limit`].
pub fn raise_open_files_limit() {
    let original = getrlimit(Resource::Nofile);
    let Rlimit { current, maximum } = original;
    if current == maximum {
        return;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        Ok(()) => {
            ORIGINAL.get_or_init(|| original);
            tracing::debug!(from = ?current, to = ?maximum, "raised the limit of open files");
        }
        Err(error) => {
            tracing::warn!(%error, limit = ?current, "cannot raise the open file limit");
        }
    }
}

/// Makes a command start its program with the original limit of this process.
///
/// The limit is set between `fork` and `exec`, because a program may read it as soon as it runs.
/// Such a `fork` copies the page tables of this process, so a start takes longer if this process
/// uses much memory.
pub(super) fn restore_limit(command: &mut Command) {
    if let Some(original) = ORIGINAL.get() {
        spawn::limit_open_files(command.as_std_mut(), *original);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_this_process_gets_the_hard_limit() {
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        let lower = maximum.map_or(1 << 20, |maximum| maximum - 1);
        setrlimit(Resource::Nofile, Rlimit { current: Some(lower), maximum }).unwrap();
        raise_open_files_limit();
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        assert_eq!(current, maximum);

        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -Sn"]);
        restore_limit(&mut command);
        let output = command.output().await.unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{lower}\n"));
    }
}
