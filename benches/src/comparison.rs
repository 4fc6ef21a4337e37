//! The table of a comparison through one protocol: a line for each figure, a column for each system.

use crate::cluster::System;
use crate::figures::{per, short, spread};
use crate::options::Options;
use crate::{log, machine};

/// Results with their titles.
pub(crate) type Figures = Vec<(String, f64)>;

/// Adds a result, and prints it as progress.
pub(crate) fn record(figures: &mut Figures, title: &str, value: f64) {
    log(&format!("  {title}: {}", short(value)));
    figures.push((title.to_owned(), value));
}

/// The machine, the versions and the table.
pub(crate) async fn report(
    options: &Options,
    systems: &[System],
    results: &[Figures],
) -> anyhow::Result<String> {
    let mut lines =
        vec![format!("{}, {}", machine::describe(), machine::file_system(&options.data)?)];
    for system in systems {
        lines.push(format!("{}: {}", system.name, system.version().await?));
    }
    let names: Vec<_> = systems.iter().map(|system| system.name).collect();
    Ok(format!("{}\n\n{}", lines.join("\n"), table(&names, results)))
}

/// The median and the range of each figure, and the ratio of the first system to the last.
fn table(names: &[&str], results: &[Figures]) -> String {
    let mut lines =
        vec![format!("| | {} | ratio |", names.join(" | ")), "|---".repeat(names.len() + 2) + "|"];
    for (title, _) in results.iter().flatten() {
        let of = |figures: &Figures| {
            spread(figures.iter().filter(|one| one.0 == *title).map(|one| one.1))
        };
        let spreads: Vec<_> = results.iter().map(of).collect();
        let cells = spreads.iter().map(|runs| {
            runs.map(|runs| {
                format!("{} ({} to {})", short(runs.median), short(runs.min), short(runs.max))
            })
        });
        let ratio = match spreads[..] {
            [Some(first), .., Some(last)] => Some(short(per(first.median, last.median))),
            _ => None,
        };
        let cells: Vec<_> = cells.chain([ratio]).map(|cell| cell.unwrap_or("–".into())).collect();
        let line = format!("| {title} | {} |", cells.join(" | "));
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_has_one_line_and_a_ratio_only_if_both_systems_have_it() {
        let ours = vec![("puts".into(), 500.0), ("own".into(), 100.0), ("puts".into(), 700.0)];
        assert_eq!(
            table(&["ours", "etcd"], &[ours, vec![("puts".into(), 200.0)]]),
            "| | ours | etcd | ratio |\n|---|---|---|---|\n\
             | puts | 600 (500 to 700) | 200 (200 to 200) | 3.00 |\n| own | 100 (100 to 100) | – | – |"
        );
    }
}
