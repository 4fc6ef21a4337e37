//! The fuzz target for filter expressions.

use base::fuzz::{Input, Target};
use base::limits::{FILTER_BYTES_MAX, FILTER_DEPTH_MAX};

use super::sample::record;
use super::{Fields, Filter, catalog_service, check, instance, node, service};

/// Parses a filter expression and applies it to a record.
pub(crate) const TARGET: Target = Target {
    name: "http-filter",
    about: "filter expressions: a record matches an expression or its negation, never both",
    memory: 64 * 1024 * 1024,
    run: filter,
    seeds,
};

fn filter(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let kind = input.byte();
    let Ok(text) = std::str::from_utf8(input.rest()) else { return };
    let one = record();
    match kind % 5 {
        0 => check_negation(text, instance, &one),
        1 => check_negation(text, catalog_service, &one),
        2 => check_negation(text, node, &one.node),
        3 => check_negation(text, service, &one.service),
        _ => check_negation(text, check, &one.checks[1]),
    }
}

/// Either the expression matches the record, or its negation does.
fn check_negation<T: 'static>(text: &str, fields: Fields<T>, record: &T) {
    let Ok(matched) = Filter::parse(text, fields).map(|filter| filter.keeps(record)) else {
        return;
    };
    let negated = format!("not ({text})");
    match Filter::parse(&negated, fields) {
        Ok(filter) => assert_ne!(filter.keeps(record), matched, "{negated}"),
        Err(why) => {
            // The negation may exceed a limit that the expression does not. Each level of nesting
            // begins with `(` or `not`, so the depth is at most the number of `(` and `n`.
            let deep = text.matches(['(', 'n']).count() + 2 >= FILTER_DEPTH_MAX;
            assert!(deep || negated.len() > FILTER_BYTES_MAX, "{negated}: {why}");
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let expressions = [
        (0, "Node.Node == e1 and Service.Tags contains Blue"),
        (0, "Checks.Status != passing or not Node.Meta.rack matches `^r[0-9]+$`"),
        (0, "any Checks as c { c.Status == passing }"),
        (0, "Service.Proxy.Upstreams.DestinationName == a"),
        (1, "ServiceMeta[\"env\"] == prod and ServicePort != 80"),
        (1, "v1 in ServiceTags or v1 not in ServiceTags"),
        (1, "ServiceTaggedAddresses.lan.Port == 0x1f40"),
        (2, "Meta is not empty and (Meta.\"my-key\" == x or ID == \"40\\u00654\")"),
        (2, "Node matches \"(?i)E\\\\d\" and not(not(Datacenter != dc1))"),
        (3, "Weights.Passing == 10 and EnableTagOverride == true"),
        (3, "Port == 80 or Port == 0o120 or Port == -1"),
        (4, "Output contains line2 and Interval == `0s`"),
        (4, "Name is empty and CheckID matches `[[:alpha:]\\d]{2}`"),
        (4, "((((((((Status==warning))))))))"),
    ];
    let seed = |(kind, text): &(u8, &str)| [&[*kind], text.as_bytes()].concat();
    expressions.iter().map(seed).collect()
}
