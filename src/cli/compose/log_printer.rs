//! Prints the lines of containers after their names, as Docker Compose does.

use std::collections::BTreeMap;
use std::fmt::Display;

use anyhow::{Result, ensure};
use cli_base::columns::printable;
use cli_base::console::Console;
use fleet_types::api::ContainerView;
use jiff::Timestamp;

/// The colours of containers, as parameters of ANSI's sequence. Red would look like an error.
const COLOURS: [&str; 10] = ["36", "33", "32", "35", "34", "36;1", "33;1", "32;1", "35;1", "34;1"];

/// Maximum size of the lines that wait to be sorted, in bytes.
const HELD_BYTES_MAX: usize = 512 << 20;

/// How many bytes of lines are gathered for one write.
const BATCH_BYTES: usize = 32 << 10;

/// A line that waits to be sorted.
struct HeldLine {
    name: String,
    /// All times are in UTC and have the same length, so they can be compared as texts.
    time: String,
    text: Vec<u8>,
}

/// What a line has besides its text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    pub(super) has_colours: bool,
    pub(super) has_prefix: bool,
    pub(super) has_timestamps: bool,
}

impl Default for Style {
    fn default() -> Self {
        Self { has_colours: false, has_prefix: true, has_timestamps: false }
    }
}

pub(super) struct Printer<'a, 'c> {
    console: &'a mut Console<'c>,
    /// The project's name with a dash, which is left out of the names of containers.
    project: String,
    style: Style,
    /// The colour of each name. A replacement keeps that of its predecessor.
    colours: BTreeMap<String, &'static str>,
    width: usize,
    /// The name of the last line, and its prefix.
    prefix: Option<(String, String)>,
    /// `None` while lines are printed at once.
    held: Option<Vec<HeldLine>>,
    held_bytes: usize,
    /// The lines that [`Self::flush`] writes, and whether they are for standard error.
    batch: Vec<u8>,
    is_batch_of_errors: bool,
}

impl<'a, 'c> Printer<'a, 'c> {
    pub(super) fn new(console: &'a mut Console<'c>, project: &str, style: Style) -> Self {
        Self {
            console,
            project: format!("{project}-"),
            style,
            colours: BTreeMap::new(),
            width: 0,
            prefix: None,
            held: None,
            held_bytes: 0,
            batch: Vec::new(),
            is_batch_of_errors: false,
        }
    }

    /// Keeps all lines back until [`Self::release`].
    pub(super) fn hold(&mut self) {
        self.held = Some(Vec::new());
    }

    /// Prints the lines that were kept back, in the order of time.
    pub(super) fn release(&mut self) -> Result<()> {
        let mut lines = self.held.take().unwrap_or_default();
        lines.sort_by(|one, other| one.time.cmp(&other.time));
        lines.iter().try_for_each(|line| self.line(&line.name, &line.time, &line.text))
    }

    /// Gives these containers their colours, and makes the column wide enough for their names.
    pub(super) fn make_room(&mut self, containers: &[&ContainerView]) {
        for ContainerView { name, .. } in containers {
            self.add_name(name);
        }
    }

    /// The same for one name.
    pub(super) fn add_name(&mut self, name: &str) {
        let colour = COLOURS[self.colours.len() % COLOURS.len()];
        self.colours.entry(name.to_owned()).or_insert(colour);
        self.width = self.width.max(self.short(name).len() + 1);
        self.prefix = None;
    }

    fn short<'n>(&self, name: &'n str) -> &'n str {
        name.strip_prefix(&self.project).unwrap_or(name)
    }

    fn coloured(&self, name: &str, text: String) -> String {
        match self.colours.get(name).filter(|_| self.style.has_colours) {
            Some(colour) => format!("\x1b[{colour}m{text}\x1b[0m"),
            None => text,
        }
    }

    /// Prints a line of a container as it is. `text` has no line break.
    pub(super) fn line(&mut self, name: &str, time: &str, text: &[u8]) -> Result<()> {
        self.add_line(name, time, text, false)?;
        self.flush()
    }

    /// A time for [`Self::add_line`]; empty if that doesn't use it.
    pub(super) fn time_text(&self, time: Timestamp) -> String {
        let is_used = self.style.has_timestamps || self.held.is_some();
        if is_used { format!("{time:.9}") } else { String::new() }
    }

    /// The same as [`Self::line`], but the line may wait for [`Self::flush`].
    pub(super) fn add_line(
        &mut self,
        name: &str,
        time: &str,
        text: &[u8],
        is_error: bool,
    ) -> Result<()> {
        if let Some(held) = &mut self.held {
            self.held_bytes += size_of::<HeldLine>() + name.len() + time.len() + text.len();
            ensure!(
                self.held_bytes <= HELD_BYTES_MAX,
                "the logs are too long to sort; name a service, or use --since or --tail"
            );
            held.push(HeldLine {
                name: name.to_owned(),
                time: time.to_owned(),
                text: text.to_vec(),
            });
            return Ok(());
        }

        if is_error != self.is_batch_of_errors || self.batch.len() >= BATCH_BYTES {
            self.flush()?;
            self.is_batch_of_errors = is_error;
        }
        if self.style.has_prefix {
            self.add_prefix(name);
        }
        if self.style.has_timestamps {
            self.batch.extend_from_slice(time.as_bytes());
            self.batch.push(b' ');
        }
        self.batch.extend_from_slice(text);
        self.batch.push(b'\n');
        Ok(())
    }

    fn add_prefix(&mut self, name: &str) {
        let last = self.prefix.take().filter(|(last, _)| last == name);
        let prefix = last.unwrap_or_else(|| {
            let padded = format!("{:1$} | ", self.short(name), self.width);
            (name.to_owned(), self.coloured(name, padded))
        });
        self.batch.extend_from_slice(prefix.1.as_bytes());
        self.prefix = Some(prefix);
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        let stream =
            if self.is_batch_of_errors { &mut *self.console.err } else { &mut *self.console.out };
        let written = stream.write_all(&self.batch);
        self.batch.clear();
        Ok(written?)
    }

    pub(super) fn exit(&mut self, name: &str, code: i64, restarts: bool) -> Result<()> {
        self.flush()?;
        let more = if restarts { " (restarting)" } else { "" };
        let text = format!("{} exited with code {code}{more}", self.short(name));
        let line = self.coloured(name, printable(&text).collect());
        Ok(writeln!(self.console.out, "{line}")?)
    }

    pub(super) fn warn(&mut self, text: impl Display) -> Result<()> {
        let text: String = printable(&text.to_string()).collect();
        self.console.print_error(format_args!("Warning: {text}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_lines_are_printed_in_the_order_of_time() {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut console = Console::new(&mut out, &mut err);
        let mut printer = Printer::new(&mut console, "shop", Style::default());
        printer.hold();
        for (name, time, text) in [("new", "2", b"z"), ("new", "2", b"a"), ("old", "1", b"b")] {
            printer.line(name, time, text).unwrap();
        }
        printer.release().unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "old | b\nnew | z\nnew | a\n");
    }

    #[test]
    fn lines_look_like_those_of_docker_compose() {
        let named = |name: &str| ContainerView { name: name.to_owned(), ..Default::default() };
        let printed = |style| {
            let (mut out, mut err) = (Vec::new(), Vec::new());
            let mut console = Console::new(&mut out, &mut err);
            let mut printer = Printer::new(&mut console, "shop", style);
            printer.make_room(&[&named("shop-web-1"), &named("db")]);
            printer.line("shop-web-1", "T", b"a").unwrap();
            printer.line("db", "T", b"b").unwrap();
            String::from_utf8(out).unwrap()
        };
        assert_eq!(printed(Style::default()), "web-1  | a\ndb     | b\n");
        let style = Style { has_colours: true, has_prefix: true, has_timestamps: true };
        assert_eq!(printed(style), "\x1b[36mweb-1  | \x1b[0mT a\n\x1b[33mdb     | \x1b[0mT b\n");
        assert_eq!(printed(Style { has_prefix: false, ..style }), "T a\nT b\n");
    }
}
