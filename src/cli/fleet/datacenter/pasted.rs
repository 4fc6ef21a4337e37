//! Finds the line of an invitation in what a user has pasted.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

use anyhow::Result;
use cli_base::console::Console;

/// Maximum number of bytes that are read from standard input.
const INPUT_BYTES_MAX: u64 = 64 * 1024;

/// The words in front of the line, in what `invite` prints.
const COMMAND: &str = "datacenter link";

/// Reads all of standard input, or one line of a terminal.
pub(super) fn read(console: &mut Console<'_>) -> Result<String> {
    let (mut input, mut text) = (io::stdin().lock().take(INPUT_BYTES_MAX), String::new());
    if input.get_ref().is_terminal() {
        console.print_error("Paste the line that \"portolan datacenter invite\" has printed:")?;
        input.read_line(&mut text)?;
    } else {
        input.read_to_string(&mut text)?;
    }
    Ok(text)
}

/// `text` may be the line, the command with it, or all that `invite` prints. A mail or a chat may have
/// wrapped or quoted it.
pub(super) fn line_in(text: &str) -> Option<String> {
    let text = text.split_once(COMMAND).map_or(text, |(_, rest)| rest);
    let is_own = |sign: &char| sign.is_ascii() && !"\"'`>\\".contains(*sign);
    let text: String = text.chars().filter(is_own).collect();
    let mut rows = text.trim_start().lines().map(str::trim);
    let first = rows.next()?.split_whitespace();
    // An empty row or a sentence ends it.
    let wrapped = rows.take_while(|row| !row.is_empty() && !row.contains(' '));
    Some(first.chain(wrapped).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_is_found_in_what_was_pasted() {
        for text in [
            "a,b-c",
            "\u{feff} “a,b-c”\r\n",
            "$ sudo portolan datacenter link 'a,b-c'",
            "```\nportolan datacenter link \\\n  a,b-c\n```\nThanks",
            "> portolan datacenter link a,\n> b-c\n>\n> Bye",
            "Run this:\nportolan datacenter link a,b-c\nIts servers must reach h1",
        ] {
            assert_eq!(line_in(text).as_deref(), Some("a,b-c"), "{text}");
        }
        assert_eq!(line_in("portolan datacenter link \n"), None);
    }
}
