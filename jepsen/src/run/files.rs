//! Reads and writes the files of a run.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter, Write as _};
use std::path::Path;

use anyhow::Context as _;

use crate::history::{Lines, Op, write_appends, write_line, write_registers};
use crate::nemesis;
use crate::workloads::Workload;

use super::check::FaultWindow;

/// Writes a history as JSON lines, and also as EDN if a Jepsen tool can check the workload.
pub(super) fn write_history(folder: &Path, workload: Workload, ops: &[Op]) -> anyhow::Result<()> {
    let mut out = create(&folder.join("history.jsonl"))?;
    for op in ops {
        write_line(&mut out, op)?;
    }
    out.flush()?;
    match workload {
        Workload::Register => {
            let mut out = create(&folder.join("history.edn"))?;
            write_registers(&mut out, ops)?;
            out.flush()?;
        }
        Workload::Append => {
            let mut out = create(&folder.join("history.edn"))?;
            write_appends(&mut out, ops)?;
            out.flush()?;
        }
        _ => {}
    }
    Ok(())
}

/// Reads a history that a run wrote.
///
/// # Errors
///
/// Fails if the file can't be read or contains an invalid line.
pub fn read_history(file: &Path) -> anyhow::Result<Vec<Op>> {
    let input = File::open(file).with_context(|| file.display().to_string())?;
    let ops: Result<Vec<Op>, _> = Lines::new(BufReader::new(input)).collect();
    ops.map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))
}

/// Reads the faults from the journal in a run's folder. Without a journal, there are no faults.
///
/// # Errors
///
/// Fails if the journal can't be read.
pub fn read_faults(folder: &Path) -> anyhow::Result<Vec<FaultWindow>> {
    let file = folder.join("nemesis.jsonl");
    if !file.exists() {
        return Ok(Vec::new());
    }
    let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
    let fault = |line| -> anyhow::Result<FaultWindow> {
        let entry: nemesis::Entry = serde_json::from_str(line)?;
        let membership = entry.kind == nemesis::Kind::Membership;
        let removed = entry.nodes.first().copied().filter(|_| membership);
        Ok(FaultWindow { started: entry.started, healed: entry.healed, removed })
    };
    let faults: anyhow::Result<Vec<_>> = text.lines().map(fault).collect();
    faults.with_context(|| file.display().to_string())
}

/// Creates an empty folder, deleting any previous content.
pub(super) fn recreate_folder(folder: &Path) -> anyhow::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| folder.display().to_string())?;
    }
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())
}

pub(super) fn create(file: &Path) -> anyhow::Result<BufWriter<File>> {
    let opened = File::create(file).with_context(|| file.display().to_string())?;
    Ok(BufWriter::new(opened))
}
