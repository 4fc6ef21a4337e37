//! Tests the checkers: they must accept valid histories and reject histories with anomalies.

mod formats;
mod kv;
mod kv_anomalies;
mod kv_tests;
mod lists;
mod plan;
mod rng;
mod services;

use portolan_jepsen::checkers::Verdict;

/// Panics with the first finding unless the verdict is valid.
fn assert_valid(verdict: &Verdict, context: &str) {
    assert!(*verdict == Verdict::Valid, "{context}: {}", describe(verdict));
}

/// Panics unless the verdict is invalid.
fn assert_invalid(verdict: &Verdict, context: &str) {
    assert!(matches!(verdict, Verdict::Invalid { .. }), "{context}: {}", describe(verdict));
}

fn describe(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Invalid { findings } => format!("{:#?}", findings.first()),
        other => format!("{other:?}"),
    }
}
