//! Makes the manual's table of options from the longer one that `portolan config reference` prints.

use std::fmt::Write as _;

/// A row of the table of supported options. Key, default and flags have their backticks.
pub(super) struct Supported {
    pub(super) key: String,
    pub(super) default: String,
    flags: String,
    is_reloadable: bool,
    meaning: String,
}

/// All options that have an effect.
pub(super) fn supported() -> Vec<Supported> {
    let reference = config::reference();
    let (_, section) = reference.split_once("## Supported options\n").unwrap();
    let rows = section.lines().take_while(|line| !line.starts_with("## "));
    let options: Vec<_> = rows.filter(|line| line.starts_with("| `")).map(parse_row).collect();
    assert!(options.len() > 100, "the reference was not understood");
    options
}

fn parse_row(row: &str) -> Supported {
    let inner = row.strip_prefix("| ").and_then(|rest| rest.strip_suffix(" |")).unwrap();
    let cells: Vec<_> = inner.split(" | ").collect();
    let [key, _kind, default, flags, reload, meaning] = cells[..] else { panic!("{row}") };
    Supported {
        key: key.to_owned(),
        default: default.to_owned(),
        flags: flags.to_owned(),
        is_reloadable: !reload.is_empty(),
        meaning: meaning.to_owned(),
    }
}

pub(super) fn table() -> String {
    let mut table = String::from("\n| key and flag | default | meaning |\n|---|---|---|\n");
    for option in supported().iter().filter(|option| !repeats_another(option)) {
        let names = format!("{} {}", option.key, option.flags);
        let reload = if option.is_reloadable { " *Reloadable.*" } else { "" };
        let Supported { default, meaning, .. } = option;
        writeln!(table, "| {} | {default} | {meaning}{reload} |", names.trim_end()).unwrap();
    }
    table
}

/// Whether the option is an older name of another one, or overrides a key of `tls.defaults`. The page mentions both kinds once.
fn repeats_another(option: &Supported) -> bool {
    ["older name of", "oldest name of", "old name of", "Overrides tls.defaults"]
        .iter()
        .any(|phrase| option.meaning.contains(phrase))
}
