//! `--format` for the commands that list something.
//!
//! A command flattens [`Listing`] into its flags. If its table has all that a script needs, it passes the rows to
//! [`Listing::print`], so that the JSON can't show more than the table. Otherwise it builds its own JSON.

use anyhow::Result;
use serde::Serialize;
use serde_json::{Map, Value};

use super::columns::table;
use super::console::Console;

/// The headings that keep their capitals as keys of JSON.
const ACRONYMS: [&str; 3] = ["DC", "ID", "TTL"];

/// The flags that select the format of a list.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Listing {
    /// Output format: table or json.
    #[arg(long, value_name = "format", value_parser = parse_format)]
    format: Option<Format>,
    /// The same as --format json, unless --format is given.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Table,
    Json,
}

/// A value of `--format` that names no format.
#[derive(Debug, thiserror::Error)]
#[error("use table or json")]
pub(super) struct UnknownFormat;

fn parse_format(text: &str) -> Result<Format, UnknownFormat> {
    match text {
        // Consul's commands call their default format "pretty".
        "table" | "pretty" => Ok(Format::Table),
        "json" => Ok(Format::Json),
        _ => Err(UnknownFormat),
    }
}

impl Listing {
    pub fn is_json(self) -> bool {
        self.format.map_or(self.json, |format| format == Format::Json)
    }

    /// Prints rows, of which the first has the headings. In JSON, each further row is an object in an array.
    pub fn print(self, rows: &[Vec<String>], console: &mut Console<'_>) -> Result<()> {
        if self.is_json() {
            print_json(&objects(rows), console)
        } else {
            console.print(table(rows))
        }
    }
}

/// Prints a value as indented JSON.
pub fn print_json(value: &impl Serialize, console: &mut Console<'_>) -> Result<()> {
    console.print(serde_json::to_string_pretty(value)?)
}

fn objects(rows: &[Vec<String>]) -> Vec<Map<String, Value>> {
    let Some((headings, rows)) = rows.split_first() else { return Vec::new() };
    let keys: Vec<_> = headings.iter().map(|heading| key(heading)).collect();
    rows.iter()
        .map(|row| keys.iter().cloned().zip(row.iter().map(|cell| value(cell))).collect())
        .collect()
}

/// Turns a heading into a key in the style of the HTTP API: `ENTRY HOSTS` becomes `EntryHosts`.
fn key(heading: &str) -> String {
    if ACRONYMS.contains(&heading) || heading.contains(char::is_lowercase) {
        return heading.to_owned();
    }

    let mut key = String::new();
    for word in heading.split(' ') {
        let mut letters = word.chars();
        key.extend(letters.next());
        key.push_str(&letters.as_str().to_lowercase());
    }
    key
}

/// Tables show a missing value as a dash.
fn value(cell: &str) -> Value {
    if cell == "-" { Value::Null } else { cell.into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::columns::row;

    #[test]
    fn rows_become_objects_with_the_headings_as_keys() {
        let rows = [row(["ID", "ENTRY HOSTS", "RaftProtocol"]), row(["a\"\n", "-", "3"])];
        let expected = json!([{"ID": "a\"\n", "EntryHosts": null, "RaftProtocol": "3"}]);
        assert_eq!(json!(objects(&rows)), expected);
        assert!(objects(&rows[..1]).is_empty() && objects(&[]).is_empty());
    }
}
