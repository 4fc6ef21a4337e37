//! Checks that the Helm chart's schema allows exactly the program's options. `make docs` generates
//! that part of the schema.

use std::path::Path;

use portolan::config::{Kind, OPTIONS, Setting, Support};
use serde_json::{Value, json};

use crate::harness::setting;

#[test]
fn the_schema_of_the_chart_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("charts/portolan/values.schema.json");
    let text = std::fs::read_to_string(&file).expect("the schema can be read");
    let mut schema: Value = serde_json::from_str(&text).expect("the schema is JSON");
    let options = options_schema();
    if setting("UPDATE_DOCS").is_some() {
        schema["definitions"]["config"] = options;
        std::fs::write(&file, format!("{schema:#}\n")).expect("the schema can be written");
        return;
    }
    let is_current = schema["definitions"]["config"] == options;
    assert!(is_current, "charts/portolan/values.schema.json is stale: run `make docs`");
}

/// Splits a key into its sections and its name. A dot before a digit belongs to the name, as in
/// `telemetry.disable_compat_1.9`.
fn split_key(key: &str) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for part in key.split('.') {
        let is_version = part.starts_with(|c: char| c.is_ascii_digit());
        match names.last_mut().filter(|_| is_version) {
            Some(name) => *name = format!("{name}.{part}"),
            None => names.push(part.to_owned()),
        }
    }
    names
}

/// The schema of a configuration file. A key with a dot is in a section.
fn options_schema() -> Value {
    let section = || json!({"type": "object", "additionalProperties": false, "properties": {}});
    let mut root = section();
    let is_section = |key: &str| OPTIONS.iter().any(|it| it.key.starts_with(&format!("{key}.")));
    for option in OPTIONS.iter().filter(|it| !is_section(it.key)) {
        let mut sections = split_key(option.key);
        let name = sections.pop().expect("a key has a name");
        let mut parent = &mut root;
        for name in sections {
            parent = &mut parent["properties"][name];
            if parent.is_null() {
                *parent = section();
            }
        }
        parent["properties"][name] = option_schema(option);
    }
    root
}

fn option_schema(option: &Setting) -> Value {
    let duration = json!({"type": "string", "pattern": "^(0|([0-9.]+(ns|us|ms|s|m|h))+)$"});
    let mut schema = match option.kind {
        // A refused option allows only the values that switch it off.
        _ if option.support == Support::Refused => json!({"enum": [false, "", -1]}),
        Kind::Text => json!({"type": "string"}),
        Kind::Switch => json!({"type": "boolean"}),
        Kind::Number(i64::MIN, i64::MAX) => json!({"type": "integer"}),
        Kind::Number(i64::MIN, max) => json!({"type": "integer", "maximum": max}),
        Kind::Number(min, i64::MAX) => json!({"type": "integer", "minimum": min}),
        Kind::Number(min, max) => json!({"type": "integer", "minimum": min, "maximum": max}),
        Kind::Duration => duration,
        Kind::List => json!({"type": "array", "items": {"type": "string"}}),
        Kind::Map => json!({"type": "object", "additionalProperties": {"type": "string"}}),
        Kind::DurationMap => json!({"type": "object", "additionalProperties": duration}),
        Kind::Definitions => json!({"type": ["object", "array"]}),
        Kind::Watches => json!({"type": "array"}),
        Kind::Any => json!({}),
    };
    schema["description"] = option.help.into();
    schema
}
