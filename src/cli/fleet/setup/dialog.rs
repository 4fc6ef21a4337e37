//! What the commands print and ask, also while several hosts work at once.

use std::cell::RefCell;
use std::fmt::Display;
use std::io::{self, Read as _};

use anyhow::{Result, bail};
use cli_base::console::{Console, DONE};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use super::commands::Provisioning;
use super::plan::Plan;

/// Maximum length of an answer or a password, in bytes.
const LINE_BYTES_MAX: usize = 1024;
const CTRL_C: u8 = 3;

pub(super) struct Dialog<'a, 'b> {
    console: RefCell<&'a mut Console<'b>>,
    last_password: RefCell<String>,
}

impl<'a, 'b> Dialog<'a, 'b> {
    pub(super) fn new(console: &'a mut Console<'b>) -> Self {
        Self { console: RefCell::new(console), last_password: RefCell::default() }
    }

    pub(super) fn print(&self, line: impl Display) -> Result<()> {
        let mut console = self.console.borrow_mut();
        console.print(line)?;
        console.flush()
    }

    /// Shows the plans, and asks. Returns the exit code if the command ends here.
    pub(super) fn propose(&self, plans: &[Plan], flags: &Provisioning) -> Result<Option<u8>> {
        let refuse = |why: &str| self.console.borrow_mut().fail(why).map(Some);
        plans.iter().try_for_each(|plan| self.print(plan))?;
        if plans.iter().any(|plan| !plan.obstacles.is_empty()) {
            return refuse("Nothing has changed. Solve the problems, and repeat the command.");
        }
        if flags.dry_run {
            return Ok(Some(DONE));
        }
        let risk = plans.iter().find_map(|plan| plan.risk);
        if !flags.yes || risk.is_some() {
            risk.iter().try_for_each(|risk| self.print(risk))?;
            self.print("Continue? [y/N]")?;
            if !matches!(read_line()?.trim().to_lowercase().as_str(), "y" | "yes") {
                let hint =
                    if risk.is_some() { "does not answer this" } else { "confirms without a" };
                return refuse(&format!("Nothing has changed. --yes {hint} question."));
            }
        }
        Ok(None)
    }

    /// Asks for sudo's password. A host gets that of the previous one only after an empty answer.
    pub(super) fn password(&self, login: &str, tries: usize) -> Result<String> {
        let mut last = self.last_password.borrow_mut();
        let mut apology = "";
        if tries > 0 {
            last.clear();
            apology = "That password was wrong. ";
        }
        let offer = if last.is_empty() { "" } else { " (Enter for the previous one)" };
        let typed = without_echo(|| {
            let mut console = self.console.borrow_mut();
            console.print_error(format_args!("{apology}Password for sudo at {login}{offer}:"))?;
            console.flush()?;
            read_line()
        })?;
        if !typed.is_empty() {
            *last = typed;
        }
        if last.is_empty() {
            bail!("sudo needs a password. Type it, or pass it on standard input");
        }
        Ok(last.clone())
    }
}

fn read_line() -> Result<String> {
    let mut line = Vec::new();
    for byte in io::stdin().lock().bytes().take(LINE_BYTES_MAX) {
        match byte? {
            b'\n' => break,
            CTRL_C => bail!("interrupted"),
            byte => line.push(byte),
        }
    }
    Ok(String::from_utf8(line)?)
}

fn without_echo(read: impl FnOnce() -> Result<String>) -> Result<String> {
    let Ok(before) = tcgetattr(io::stdin()) else { return read() };
    let mut hidden = before.clone();
    // Ctrl-C ends the line and not the process, which would leave the terminal without its echo.
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden)?;
    let line = read();
    tcsetattr(io::stdin(), OptionalActions::Now, &before)?;
    line
}
