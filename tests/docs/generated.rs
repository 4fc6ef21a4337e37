//! The generated parts of the pages match the program.

use std::fmt::Write as _;

use super::pages::{assert_ends_with, assert_has_part};
use super::{limits, options, ports};
use crate::endpoints::endpoints;

#[test]
fn the_page_of_options_is_current() {
    assert_ends_with("configuration.md", &options::table());
}

#[test]
fn the_tables_of_limits_and_metrics_are_current() {
    assert_has_part("metrics.md", "limits", &limits::table());

    let mut table = String::from("\n| metric and labels | unit | meaning |\n|---|---|---|\n");
    for metric in portolan::telemetry::metric_descriptions() {
        let mut name = format!("`{}`", metric.name);
        if !metric.labels.is_empty() {
            write!(name, " ({})", metric.labels.join(", ")).unwrap();
        }
        writeln!(table, "| {name} | {} | {} |", metric.unit, metric.meaning).unwrap();
    }
    assert_ends_with("metrics.md", &table);
}

#[test]
fn the_table_of_ports_is_current() {
    assert_has_part("firewalls.md", "ports", &ports::table());
}

#[test]
fn the_page_of_endpoints_is_current() {
    assert_ends_with("http-api.md", &endpoints());
}

#[test]
fn the_page_of_commands_is_current() {
    assert_ends_with("commands.md", &cli::reference());
}

#[test]
fn the_table_of_compose_keys_is_current() {
    let mut table = String::from("\n| key | in a cluster |\n|---|---|\n");
    for (key, meaning) in
        deploy::KEYS.iter().filter(|(_, meaning)| *meaning != "passed to the Engine")
    {
        table.extend(["| `", key, "` | ", meaning, " |\n"]);
    }
    assert_ends_with("compose-reference.md", &table);
}
