//! Prints the option table as a reference page in Markdown.

use std::fmt::Write as _;

use super::option_table::SOURCE_FLAGS;
use super::options::{Kind, OPTIONS, Setting, Support};

/// The reference page of all options and flags of `agent`, in Markdown.
pub fn reference() -> String {
    let mut page = String::from(
        "# Configuration reference\n\nLater sources override earlier ones: defaults, `--dev`, files in the \
         order given, flags, `--hcl`. Lists are appended, maps are merged. SIGHUP reloads the files, which \
         changes the options marked with *reload*; all others need a restart.\n\n\
         ## Sources\n\n| flag | meaning |\n|---|---|\n",
    );
    for (name, argument, help) in SOURCE_FLAGS {
        let value =
            if argument.is_empty() { String::new() } else { format!(" <{}>", cell(argument)) };
        push_line(&mut page, format_args!("| `--{name}{value}` | {} |", cell(help)));
    }
    for (title, support) in [
        ("Supported options", Support::Used),
        ("Accepted and ignored", Support::Ignored),
        ("Accepted with a warning", Support::Warned),
        ("Refused unless empty or off", Support::Refused),
    ] {
        push_line(&mut page, format_args!("\n## {title}\n"));
        push_line(&mut page, format_args!("| key | type | default | flag | reload | meaning |"));
        push_line(&mut page, format_args!("|---|---|---|---|---|---|"));
        for setting in OPTIONS.iter().filter(|setting| setting.support == support) {
            push_line(&mut page, format_args!("{}", row(setting)));
        }
    }
    page
}

/// The row of an option in the Markdown table.
fn row(setting: &Setting) -> String {
    let default = match setting.default {
        "" => String::new(),
        text => format!("`{text}`"),
    };
    let flags: Vec<_> = setting.flags.iter().map(|flag| format!("`--{flag}`")).collect();
    let reload = if setting.reloadable { "yes" } else { "" };
    let (key, kind) = (setting.key, kind_name(setting.kind));
    let help = cell(setting.help);
    format!("| `{key}` | {kind} | {default} | {} | {reload} | {help} |", flags.join(" "))
}

fn kind_name(kind: Kind) -> String {
    match kind {
        Kind::Text => "string".to_owned(),
        Kind::Switch => "bool".to_owned(),
        Kind::Number(i64::MIN, i64::MAX) => "int".to_owned(),
        Kind::Number(i64::MIN, max) => format!("int, up to {max}"),
        Kind::Number(min, i64::MAX) => format!("int, from {min}"),
        Kind::Number(min, max) => format!("int, {min} to {max}"),
        Kind::Duration => "duration".to_owned(),
        Kind::List => "list of strings".to_owned(),
        Kind::Map => "map of strings".to_owned(),
        Kind::DurationMap => "map of durations".to_owned(),
        Kind::Definitions => "definitions".to_owned(),
        Kind::Watches => "list of watches".to_owned(),
        Kind::Any => "any".to_owned(),
    }
}

/// Escapes a text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

fn push_line(page: &mut String, line: std::fmt::Arguments<'_>) {
    writeln!(page, "{line}").expect("writing to a String never fails");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_has_a_row() {
        let page = reference();
        for setting in OPTIONS {
            assert!(page.contains(&format!("| `{}` |", setting.key)), "{}", setting.key);
        }
        let row = "| `ports.http` | int, up to 65535 | `8500` | `--http-port` |  | \
                   Sets the port of the HTTP API. -1 disables it. |";
        assert!(page.contains(row));
        assert!(page.contains(r"| `--config-format <hcl\|json>` |"));
    }
}
