//! The help of `agent`, as plain text for a terminal.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::option_table::SOURCE_FLAGS;
use super::options::{Kind, OPTIONS, Setting, Support};

/// Describes all flags, then the options that only files can set, and names those of Consul that have no
/// effect. `program` is the name that the user has called.
pub fn flag_help(program: &str) -> String {
    let mut text = format!(
        "Runs an agent: a server with --server, and a client of the cluster's servers without.\n\n\
         Usage: {program} agent [options]\n\n\
         To try it:     {program} agent --dev\n\
         In a cluster:  {program} agent --config-dir=/etc/portolan --retry-join=ADDRESS\n\n\
         Flags override files. \"{program} validate\" checks files, and \"{program} config \
         reference\"\nprints types, defaults and all keys of Consul that are accepted.\n\nFlags:\n"
    );
    for (name, argument, help) in SOURCE_FLAGS {
        let value = if argument.is_empty() { String::new() } else { format!("=<{argument}>") };
        push(&mut text, &format!("--{name}{value}"), help);
    }
    let used = || OPTIONS.iter().filter(|setting| setting.support == Support::Used);
    for setting in used().filter(|setting| !setting.flags.is_empty()) {
        let flags: Vec<_> =
            setting.flags.iter().map(|flag| format!("--{flag}{}", value(setting))).collect();
        let key = setting.key;
        push(&mut text, &format!("{}  (in files: {key})", flags.join(", ")), &help(setting));
    }
    text.push_str("\nOnly in files:\n");
    for setting in used().filter(|setting| setting.flags.is_empty()) {
        push(&mut text, setting.key, &help(setting));
    }
    text.push_str("\nSections in files. The option ports.dns is written as ports { dns = 53 }:\n");
    for section in sections() {
        writeln!(text, "  {section}").expect("writing to a String never fails");
    }
    for (title, support) in [
        ("Options of Consul that need no support here, and are ignored", Support::Ignored),
        ("Options of Consul without an effect, which the log names", Support::Warned),
        ("Options of Consul that are refused unless they are empty or off", Support::Refused),
    ] {
        write!(text, "\n{title}:\n").expect("writing to a String never fails");
        for setting in OPTIONS.iter().filter(|setting| setting.support == support) {
            let flags = setting.flags.iter().map(|flag| format!(", --{flag}"));
            let names: String = std::iter::once(setting.key.to_owned()).chain(flags).collect();
            writeln!(text, "  {names}").expect("writing to a String never fails");
        }
    }
    text
}

/// The key paths that have options below them.
fn sections() -> BTreeSet<&'static str> {
    let above = |key: &'static str| key.match_indices('.').map(move |(dot, _)| key.split_at(dot).0);
    OPTIONS.iter().flat_map(|setting| above(setting.key)).collect()
}

fn push(text: &mut String, name: &str, help: &str) {
    // Some texts quote code for the page in Markdown.
    let help = help.replace('`', "\"");
    write!(text, "  {name}\n      {help}\n").expect("writing to a String never fails");
}

fn help(setting: &Setting) -> String {
    match setting.default {
        "" => setting.help.to_owned(),
        default => format!("{} Default: {default}.", setting.help),
    }
}

/// What follows the name of a flag.
fn value(setting: &Setting) -> &'static str {
    match setting.kind {
        Kind::Switch => "",
        Kind::Number(..) => "=<number>",
        Kind::Duration => "=<duration>",
        Kind::Map | Kind::DurationMap => "=<name:value>",
        _ => "=<text>",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_has_every_option_and_no_markdown() {
        let help = flag_help("portolan");
        for setting in OPTIONS {
            assert!(help.contains(setting.key), "{}", setting.key);
            assert!(setting.flags.iter().all(|flag| help.contains(&format!("  --{flag}"))
                || help.contains(&format!(", --{flag}"))));
        }
        assert!(help.contains("  --dev\n") && help.contains("  --http-port=<number>  (in files"));
        assert!(!help.contains('`') && !help.contains("| "), "{help}");
    }

    #[test]
    fn the_help_names_sections_too() {
        let help = flag_help("portolan");
        for section in ["unix_sockets", "dns_config", "dns_config.soa"] {
            assert!(help.lines().any(|line| line.trim() == section), "{section}");
        }
    }
}
