//! Exports histories as EDN, so that the Jepsen tools can check them too: Knossos (one register per
//! key) and Elle (list-append).
//!
//! Each operation becomes an invocation and a completion event. The events are sorted by time and
//! look like `{:process 1, :type :invoke, :f :write, :value ["k" 5], :time 12, :index 0}`.

use std::fmt::Write as _;
use std::io::{self, Write};

use super::op::{Action, Answer, ListStep, Op, Outcome};
use super::register::{Access, Completion, RegisterOp, accesses};

/// The invocation or the completion of an operation.
struct Event {
    time: u64,
    is_completion: bool,
    process: u32,
    kind: &'static str,
    f: &'static str,
    value: String,
}

/// Writes the reads and writes of keys for Knossos, as `independent` tuples of key and value.
///
/// # Errors
///
/// Returns the writer's error.
pub fn write_registers(out: &mut impl Write, ops: &[Op]) -> io::Result<()> {
    let mut events = Vec::new();
    for access in accesses(ops) {
        let op = &ops[access.op];
        let (f, invoke_value, observed) = register(&access);
        let kind = match access.end {
            Completion::Ok => ":ok",
            Completion::Refused | Completion::Failed => ":fail",
            Completion::Unknown => ":info",
        };
        push(&mut events, op, kind, f, (invoke_value, observed));
    }
    write_events(out, events)
}

/// Writes the appends and list reads for Elle. Each operation becomes one transaction.
///
/// # Errors
///
/// Returns the writer's error.
pub fn write_appends(out: &mut impl Write, ops: &[Op]) -> io::Result<()> {
    let mut events = Vec::new();
    for op in ops {
        let kind = match &op.outcome {
            Outcome::Ok(Answer::Refused { .. }) | Outcome::Failed { .. } => ":fail",
            Outcome::Ok(_) => ":ok",
            Outcome::Unknown { .. } => ":info",
        };
        let value = match (&op.action, &op.outcome) {
            (Action::Append { key, element }, _) => {
                let value = format!("[[:append {} {element}]]", edn_string(key));
                (value.clone(), value)
            }
            (Action::List { key, .. }, Outcome::Ok(Answer::Elements { elements, .. })) => {
                let list: Vec<String> = elements.iter().map(u64::to_string).collect();
                let invoke_value = format!("[[:r {} nil]]", edn_string(key));
                (invoke_value, format!("[[:r {} [{}]]]", edn_string(key), list.join(" ")))
            }
            (Action::List { key, .. }, _) => {
                let invoke_value = format!("[[:r {} nil]]", edn_string(key));
                (invoke_value.clone(), invoke_value)
            }
            (Action::Lists { steps }, outcome) => {
                let observed = match outcome {
                    Outcome::Ok(Answer::Lists { reads, .. }) => reads.as_slice(),
                    _ => &[],
                };
                (transaction(steps, &[]), transaction(steps, observed))
            }
            _ => continue,
        };
        push(&mut events, op, kind, ":txn", value);
    }
    write_events(out, events)
}

/// Formats the steps of a transaction, including the results of its reads where they are known.
fn transaction(steps: &[ListStep], observed: &[Vec<u64>]) -> String {
    let mut observed = observed.iter();
    let formatted = steps.iter().map(|step| match step {
        ListStep::Append { key, element } => format!("[:append {} {element}]", edn_string(key)),
        ListStep::Read { key } => match observed.next() {
            None => format!("[:r {} nil]", edn_string(key)),
            Some(elements) => {
                let list: Vec<String> = elements.iter().map(u64::to_string).collect();
                format!("[:r {} [{}]]", edn_string(key), list.join(" "))
            }
        },
    });
    format!("[{}]", formatted.collect::<Vec<_>>().join(" "))
}

fn push(
    events: &mut Vec<Event>,
    op: &Op,
    kind: &'static str,
    f: &'static str,
    (invoke_value, observed): (String, String),
) {
    let process = op.client;
    let (time, is_completion) = (op.invoked, false);
    events.push(Event { time, is_completion, process, kind: ":invoke", f, value: invoke_value });
    let (time, is_completion) = (op.completed, true);
    events.push(Event { time, is_completion, process, kind, f, value: observed });
}

/// Returns the `:f` keyword, the invocation's value and the completion's value.
fn register(access: &Access<'_>) -> (&'static str, String, String) {
    let key = edn_string(access.key);
    let one = |value: Option<u64>| value.map_or("nil".to_owned(), |value| value.to_string());
    match access.step {
        RegisterOp::Read(value) => {
            (":read", format!("[{key} nil]"), format!("[{key} {}]", one(value)))
        }
        RegisterOp::Write(value) => {
            let value = format!("[{key} {}]", one(value));
            (":write", value.clone(), value)
        }
        RegisterOp::Cas(from, to) => {
            let value = format!("[{key} [{} {}]]", one(from), one(to));
            (":cas", value.clone(), value)
        }
    }
}

/// Quotes a string for EDN.
fn edn_string(plain: &str) -> String {
    let mut quoted = String::from("\"");
    for character in plain.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            character if character.is_control() => {
                let _ = write!(quoted, "\\u{:04x}", u32::from(character));
            }
            character => quoted.push(character),
        }
    }
    quoted.push('"');
    quoted
}

/// Writes the events in time order. On a tie the invocation comes first, so the operations overlap.
fn write_events(out: &mut impl Write, mut events: Vec<Event>) -> io::Result<()> {
    events.sort_by_key(|event| (event.time, event.is_completion));
    for (index, event) in events.iter().enumerate() {
        let Event { time, process, kind, f, value, .. } = event;
        writeln!(
            out,
            "{{:process {process}, :type {kind}, :f {f}, :value {value}, :time {time}, \
             :index {index}}}"
        )?;
    }
    Ok(())
}
