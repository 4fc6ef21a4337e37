//! Reads the logs that hosts have saved of removed containers, for `compose logs --all`.

use std::cell::RefCell;
use std::collections::BTreeSet;

use anyhow::Result;
use deploy::Fleet;
use engines::logs::SavedLogs;
use fleet_types::api::ProjectView;
use fleet_types::saved_logs::{LogQuery, SavedLog};
use futures::StreamExt as _;
use jiff::Timestamp;

use super::containers::Selection;
use super::log_printer::Printer;
use super::log_reader::Range;

/// How many hosts are asked at the same time.
const HOSTS_MAX: usize = 16;

pub(super) struct SavedReader<'a, 'p, 'c> {
    pub(super) fleet: &'a Fleet,
    pub(super) printer: &'a RefCell<Printer<'p, 'c>>,
    pub(super) range: Range,
    /// The ids of the containers that were read from their Engines. One may have been removed since.
    pub(super) printed: BTreeSet<String>,
}

impl SavedReader<'_, '_, '_> {
    /// Prints the lines, and a warning for each host that doesn't send its own.
    pub(super) async fn run(&self, view: &ProjectView, selection: &Selection) -> Result<()> {
        let Some(sources) = &view.saved_logs else {
            let why = "the server runs an older release, which finds no logs of removed containers";
            return self.printer.borrow_mut().warn(why);
        };
        for (host, why) in sources.gaps() {
            self.warn(host, why)?;
        }
        let query = LogQuery {
            log_id: sources.log_id.clone(),
            services: selection.services.clone(),
            number: selection.index,
            tail: self.range.tail.and_then(|lines| usize::try_from(lines).ok()),
            ..LogQuery::default()
        };
        let readers = sources.up.iter().map(|host| self.read(host, &query));
        let mut readers = futures::stream::iter(readers).buffer_unordered(HOSTS_MAX);
        while let Some(result) = readers.next().await {
            result?;
        }
        Ok(())
    }

    async fn read(&self, host: &str, query: &LogQuery) -> Result<()> {
        let mut logs = match SavedLogs::open(self.fleet, host, query).await {
            Ok(logs) => logs,
            Err(error) => return self.warn(host, &error.to_string()),
        };
        loop {
            match logs.receive().await {
                Ok(Some(log)) if self.printed.contains(&log.id) => {}
                Ok(Some(log)) => self.print(&log)?,
                Ok(None) => return Ok(()),
                Err(error) => return self.warn(host, &error.to_string()),
            }
        }
    }

    fn print(&self, log: &SavedLog) -> Result<()> {
        let (mut printer, name) = (self.printer.borrow_mut(), log.label());
        printer.add_name(&name);
        for line in &log.lines {
            let time = Timestamp::from_nanosecond(line.at.into()).unwrap_or_default();
            if self.range.contains(time) {
                let time = format!("{time:.9}");
                printer.line(&name, &time, line.text.as_bytes())?;
            }
        }
        Ok(())
    }

    fn warn(&self, host: &str, why: &str) -> Result<()> {
        self.printer
            .borrow_mut()
            .warn(format_args!("can't read the logs of removed containers on {host}: {why}"))
    }
}
