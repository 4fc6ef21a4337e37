//! Who deploys, and which commit.
//!
//! The commit ends with `-dirty` if the clone has changes, or if `up` deploys a `compose build` of another commit. `up`
//! names the author of such a build.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base::environment::all_variables;
use tokio::process::Command;

/// The variables that name a person, the best first. A CI service names the one who has started the job.
const USER_VARIABLES: [&str; 5] =
    ["PORTOLAN_AUTHOR", "GITHUB_ACTOR", "GITLAB_USER_LOGIN", "SUDO_USER", "USER"];
/// How long git may take. In a huge clone, the commit is left out.
const GIT_TIME_MAX: Duration = Duration::from_secs(3);

/// The user of this process, such as `anna@laptop`.
pub(crate) fn user() -> String {
    let variable = |wanted: &&str| {
        all_variables()
            .find(|(name, value)| name == wanted && !value.is_empty())
            .map(|(_, value)| value)
    };
    let of_process = || Some(nix::unistd::User::from_uid(nix::unistd::getuid()).ok()??.name);
    let name = USER_VARIABLES.iter().find_map(variable).or_else(of_process).unwrap_or_default();
    if name.contains('@') {
        return name;
    }
    format!("{name}@{}", machine())
}

/// The name of this machine. macOS has no `/proc`, but a program for it.
pub(crate) fn machine() -> String {
    let of_program = || Some(std::process::Command::new("hostname").output().ok()?.stdout);
    let name = std::fs::read("/proc/sys/kernel/hostname").ok().or_else(of_program);
    String::from_utf8_lossy(&name.unwrap_or_default()).trim().to_owned()
}

/// The commit of the clone that has this folder, with `-dirty` if a tracked file differs from it.
pub async fn commit(folder: &Path) -> Option<String> {
    commit_of_status(
        &git(folder, &["status", "--porcelain=v2", "--branch", "--untracked-files=no"]).await?,
    )
}

/// The name of the repository from which this folder was cloned, followed by the folder's path in it.
pub(crate) async fn repository(folder: &Path) -> Option<String> {
    let (url, prefix) = tokio::join!(
        git(folder, &["config", "--get", "remote.origin.url"]),
        git(folder, &["rev-parse", "--show-prefix"])
    );
    Some(format!("{}/{}", repository_name(&url?)?, prefix?.trim_end()))
}

/// The part of a remote's URL that is the same over ssh and HTTPS, and in a fork. A path of this machine has none.
fn repository_name(url: &str) -> Option<String> {
    let url = url.trim().trim_end_matches('/');
    if !url.contains(':') || url.starts_with("file:") {
        return None;
    }
    Some(url.rsplit(['/', ':']).next()?.trim_end_matches(".git").to_lowercase())
}

/// The output of a command of git that has succeeded.
async fn git(folder: &Path, arguments: &[&str]) -> Option<String> {
    // A clone's own settings could name a program to run.
    let mut git = Command::new("git");
    git.args(["-c", "core.fsmonitor=false", "--no-optional-locks", "-C"]).arg(folder);
    git.args(arguments).stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);

    let output = tokio::time::timeout(GIT_TIME_MAX, git.output()).await.ok()?.ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

fn commit_of_status(status: &str) -> Option<String> {
    let id = status.lines().find_map(|line| line.strip_prefix("# branch.oid "))?;
    if !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let is_dirty = status.lines().any(|line| !line.starts_with('#'));
    Some(if is_dirty { format!("{id}-dirty") } else { id.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_has_one_name_for_all_ways_to_it() {
        for url in ["git@example.com:acme/shop.git\n", "https://me:token@example.com/fork/Shop/"] {
            assert_eq!(repository_name(url).as_deref(), Some("shop"), "{url}");
        }
        assert_eq!(repository_name("/srv/shop/."), None);
    }

    #[test]
    fn a_commit_with_changed_files_is_marked() {
        for (status, expected) in [
            ("# branch.oid 0a1b\n# branch.head main\n", Some("0a1b")),
            ("# branch.oid 0a1b\n# branch.head main\n1 .M N... compose.yaml\n", Some("0a1b-dirty")),
            ("# branch.oid (initial)\n# branch.head main\n", None),
            ("", None),
        ] {
            assert_eq!(commit_of_status(status).as_deref(), expected);
        }
    }
}
