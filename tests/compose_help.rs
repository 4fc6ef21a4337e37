//! `portolan compose` has each command and flag that the help of Docker Compose lists, except those that
//! `docs/compose-reference.md` names with a reason.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::harness::{program, skip};
use crate::real_clients::peers;

const HEADING: &str = "### Unsupported commands and flags";

/// The commands of a help text, and its flags in both forms.
fn listed(program: &[&Path], command: Option<&str>) -> (BTreeSet<String>, BTreeSet<String>) {
    let output =
        Command::new(program[0]).args(&program[1..]).args(command).arg("--help").output().unwrap();
    let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let (mut commands, mut flags, mut is_among_commands) =
        (BTreeSet::new(), BTreeSet::new(), false);
    for line in help.lines() {
        let indent = line.len() - line.trim_start().len();
        let mut words = line.split([' ', ',', '[', '=']).filter(|word| !word.is_empty());
        match indent {
            0 => is_among_commands = line.ends_with("Commands:"),
            2 if is_among_commands => commands.extend(words.next().map(str::to_owned)),
            1..=6 => {
                flags.extend(words.take_while(|word| word.starts_with('-')).map(str::to_owned));
            }
            _ => {}
        }
    }
    (commands, flags)
}

/// The entries in the first column of the manual's table, such as `watch` and `up --menu`.
pub(crate) fn documented() -> BTreeSet<String> {
    let page = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/compose-reference.md"),
    )
    .unwrap();
    let section =
        page.split_once(HEADING).unwrap().1.lines().take_while(|line| !line.starts_with('#'));
    let cells = section.filter_map(|line| line.strip_prefix('|')?.split_once('|'));
    let cells = cells.inspect(|(names, reason)| assert!(reason.len() > 2, "{names} has no reason"));
    cells.flat_map(|(names, _)| names.split('`').skip(1).step_by(2)).map(str::to_owned).collect()
}

#[test]
fn the_manual_names_all_that_is_left_out() {
    let reference = peers().join("compose/bin/docker-compose");
    if !reference.exists() {
        return skip("compose_help", "there is no Docker Compose; tests/peers/get fetches it");
    }
    let own = program();
    let (theirs, ours) = ([reference.as_path()], [own.as_ref(), Path::new("compose")]);
    let ((their_commands, their_flags), (our_commands, our_flags)) =
        (listed(&theirs, None), listed(&ours, None));
    let mut missing = &(&their_commands - &our_commands) | &(&their_flags - &our_flags);
    for command in their_commands.intersection(&our_commands) {
        let flags = &listed(&theirs, Some(command)).1 - &listed(&ours, Some(command)).1;
        missing.extend(flags.iter().map(|flag| format!("{command} {flag}")));
    }
    assert_eq!(missing, documented());
}
