//! Tests of what Consul 1.8 lacks. `tests/differential` compares the rest with its command line.

use serde_json::{Value, json};

use crate::table::COMMANDS;

const ID: &str = "11111111-1111-1111-1111-111111111111";
const TOKEN: &str = r#"{"AccessorID":"a","SecretID":"s","Description":"d","Local":false,
    "Policies":[{"ID":"p1","Name":"one"}],"Roles":[{"ID":"r1","Name":"ops"}],
    "CreateTime":"2026-01-02T03:04:05.5+01:00","CreateIndex":1,"ModifyIndex":2}"#;

/// The body of the last request of a command that succeeds, after `reads` reads of a token.
fn sent(line: &str, reads: usize) -> Value {
    let words: Vec<_> = line.split(' ').collect();
    let (code, _, err, requests) = COMMANDS.run_with(&words, &vec![(200, TOKEN); reads + 1]);
    assert_eq!(code, 0, "{line}: {err}");
    serde_json::from_str(requests[reads].splitn(3, ' ').nth(2).unwrap()).unwrap()
}

#[test]
fn an_update_changes_only_the_kinds_of_rights_that_it_names() {
    for (flags, policies, roles) in [
        ("-description=x", "one", "ops"),
        ("-policy-name=two", "two", "ops"),
        ("-policy-name=", "", "ops"),
        ("-policy-name=two -merge-policies", "one two", "ops"),
        ("-append-policy-name=two -append-policy-name=one", "one two", "ops"),
        ("-append-role-name=dev", "one", "ops dev"),
        ("-role-name=dev", "one", "dev"),
    ] {
        let body = sent(&format!("acl token update -accessor-id={ID} {flags}"), 1);
        let names = |field: &str| {
            let links = body[field].as_array().into_iter().flatten();
            links.map(|link| link["Name"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!([names("Policies"), names("Roles")], [policies, roles], "{flags}");
    }
}

#[test]
fn a_templated_policy_gets_its_variable() {
    let body = sent("acl token create -templated-policy=builtin/service:dc1 -var=name:web", 0);
    let expected = json!([{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"},
        "Datacenters": ["dc1"]}]);
    assert_eq!(body["TemplatedPolicies"], expected);
}

#[test]
fn secrets_are_read_from_files() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("{ID}\n")).unwrap();
    let name = file.path().display();
    assert_eq!(sent(&format!("acl bootstrap {name}"), 0), json!({"BootstrapSecret": ID}));
    let line = ["acl", "set-agent-token", "dns", &format!("@{name}")];
    let (_, out, _, requests) = COMMANDS.run_with(&line, &[(200, "")]);
    assert_eq!(out, "ACL token \"dns\" set successfully\n");
    assert_eq!(requests, [format!(r#"PUT /v1/agent/token/dns {{"Token":"{ID}"}}"#)]);
}

#[test]
fn a_list_shows_no_secret() {
    let list = format!("[{TOKEN}]");
    let (_, out, _, _) = COMMANDS.run_with(&["acl", "token", "list"], &[(200, &list)]);
    assert!(out.contains("2026-01-02 03:04:05.5 +0100") && !out.contains("SecretID"), "{out}");
    let (_, out, _, _) =
        COMMANDS.run_with(&["acl", "token", "list", "-format=json"], &[(200, &list)]);
    assert!(out.contains("AccessorID") && !out.contains("SecretID"), "{out}");
}

#[test]
fn a_secret_given_as_the_accessor_is_an_error_that_does_not_show_it() {
    for command in ["read", "delete", "update", "clone"] {
        let line = ["acl", "token", command, "-id", ID];
        let (code, out, err, _) = COMMANDS.run_with(&line, &[(403, "ACL not found")]);
        assert!(code == 1 && out.is_empty() && err.contains("ACL not found"), "{command}: {err}");
        assert!(!err.contains(ID), "{command}: {err}");
    }
}

#[test]
fn wrong_lines_send_nothing() {
    for (line, expected) in [
        ("acl token create -policy-name=a -format=yaml", "Unknown format: yaml"),
        ("acl token create -policy-name a b -expires-ttl=1h", "Too many arguments"),
        ("acl token create -policy-name=a -var=name:x", "--var needs exactly one"),
        ("acl token create -templated-policy=a -var=x:y", "Malformed -var argument"),
        ("acl token update -id=a -upgrade-legacy", "-upgrade-legacy is not supported"),
        ("acl policy create -name=a -from-token=b", "-from-token and -token-secret are not"),
        ("acl bootstrap /dev/null", "Error reading the secret: /dev/null is empty"),
    ] {
        let (code, _, err, _) = COMMANDS.run_with(&line.split(' ').collect::<Vec<_>>(), &[]);
        assert!(code == 1 && err.starts_with(expected), "{line}: {err}");
    }
}
