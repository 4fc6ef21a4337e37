//! Rules, and a table that takes its own plans.

use std::sync::Arc;

use base::model::{Answer, Index, KvEntry, KvOp, KvVerb, Query};
use client::{Credential, Secret};

use super::Level::{List, Read, Write};
use super::Resource::{Acl, Deploy, Key, Operator, Service};
use super::parse::{Parsed, parse};
use super::rules::{Reach, Rules};
use super::*;

pub(super) const NOW: u64 = 1_000_000_000;

fn rights(policies: &[&str]) -> Rights {
    let policies = policies.iter().map(|text| Arc::new(parse(text).unwrap().whole().unwrap()));
    Rights { accessor: "a".to_owned(), policies: policies.collect(), ..Rights::default() }
}

#[test]
fn the_closest_rule_of_all_policies_applies_and_deny_wins_a_tie() {
    let rights = rights(&[
        r#"key_prefix "" { policy = "read" } key_prefix "a/" { policy = "write" } key "b" { policy = "write" }"#,
        r#"{"key": {"a/x": {"policy": "deny"}, "b": {"policy": "deny"}}, "key_prefix": [{"a/": [{"policy": "list"}]}]}"#,
    ]);
    for (key, level, want) in [
        ("z", Read, true),
        ("z", List, false),
        ("a/", Write, true),
        ("a/x", Read, false),
        ("a/xy", Write, true),
        ("b", Read, false),
        ("A/x", Write, false),
    ] {
        assert_eq!(rights.allows(Key, key, level), want, "{key} {level:?}");
    }
    assert!(!rights.allows_all(Key, Read));
    assert_eq!(rights.require_tree("a/y"), Ok(()));
    let refusal =
        r#"Permission denied: token with AccessorID 'a' lacks permission 'key:write' on "a/x""#;
    assert_eq!(rights.require_tree("a/"), Err(Denied(refusal.to_owned())));
    assert!(rights.require_tree("a").is_err());
}

#[test]
fn the_longest_prefix_is_found_among_random_rules() {
    let mut seed = 38_u64;
    let mut word = || {
        let mut next = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 40).unwrap()
        };
        (0..next() % 5).map(|_| ['a', 'b', 'é', 'è'][next() % 4]).collect::<String>()
    };
    for _ in 0..300 {
        let all: std::collections::BTreeMap<_, _> =
            (0..12).map(|at| (word(), at % 2 == 0)).collect();
        let mut rules = Rules::default();
        for (prefix, allows) in &all {
            rules.add(Key, Reach::Prefix, prefix, if *allows { Read } else { Level::Deny });
        }
        let rights = Rights { policies: vec![Arc::new(rules)], ..Rights::default() };
        for name in (0..20).map(|_| word()) {
            let want = all.iter().rfind(|(prefix, _)| name.starts_with(prefix.as_str()));
            assert_eq!(
                rights.allows(Key, &name, Read),
                want.is_some_and(|it| *it.1),
                "{name} {all:?}"
            );
        }
    }
}

#[test]
fn no_default_manages_tokens_or_deploys() {
    let open = Rights { by_default: true, ..Rights::default() };
    assert!(open.allows(Operator, "", Write) && open.allows_all(Service, Write));
    assert!(!open.allows(Acl, "", Read) && !open.allows(Deploy, "", Write));
    assert!(!rights(&[records::MANAGEMENT_RULES]).allows(Deploy, "", Write));
    assert!(rights(&["deploy = \"write\""]).allows(Deploy, "", Write));
}

#[test]
fn rules_that_could_be_misread_are_refused() {
    for (text, why) in [
        (r#"{"key": {"a": {"policy": "deny"}, "a": {"policy": "write"}}}"#, "\"a\" is twice"),
        (r#"{"acl": "read", "acl": "write"}"#, "\"acl\" is twice"),
        (r#"key "a" { policy = "deny" policy = "write" }"#, "set twice"),
        (r#"key "a" { policy = "deny" Policy = "write" }"#, "twice"),
        (r#"keys "a" { policy = "deny" }"#, "\"keys\" is no word"),
        (r#"key "a" { polcy = "deny" }"#, "has none"),
        (r#"service "a" { policy = "list" }"#, "Invalid service policy"),
        (r#"key = "read""#, "needs a name"),
        (r#"key { policy = "read" }"#, "needs a name"),
        (r#"deploy = "read""#, "Invalid deploy policy"),
        (r#"key "a" { policy = "read" "#, "missing"),
    ] {
        let error = parse(text).and_then(Parsed::whole).unwrap_err().to_string();
        assert!(error.contains(why), "{text}: {error}");
    }
    let later =
        "\u{feff}mesh = \"write\"\r\nservice \"a\" { policy = \"WRITE\", intentions = \"read\" }";
    assert!(rights(&[later, ""]).allows(Service, "a", Write));
}

#[test]
fn a_folder_is_listed_only_if_a_key_in_it_may_be_read() {
    let rights = rights(&[
        r#"key_prefix "p/a/x" { policy = "read" } key_prefix "p/b/" { policy = "deny" }"#,
    ]);
    let query = Query::KvKeys { prefix: "p/".to_owned(), separator: "/".to_owned() };
    assert!(unabridged(&rights, &query).is_some());
    let names = |all: &[&str]| Answer::Names(all.iter().map(ToString::to_string).collect());
    let shown = filter(&rights, &query, &names(&["p/a/w", "p/a/x1", "p/a/x2", "p/b/y", "p/c"]));
    assert_eq!(shown, Ok(Some(names(&["p/a/"]))));
}

pub(super) struct Store {
    pub(super) table: Table,
    pub(super) index: u64,
}

impl Store {
    pub(super) fn new() -> Self {
        let settings =
            Settings { is_enabled: true, denies_by_default: true, ..Settings::default() };
        Self { table: Table::new(settings), index: 0 }
    }

    pub(super) fn apply(&mut self, change: &Change, now: u64) -> Told {
        let (operations, question) = match plan(&self.table, Actor::Server, change, now).unwrap() {
            Plan::Write(operations, question) => (operations, question),
            Plan::Invalid(why) => return Told::Invalid(why),
        };
        self.write(operations);
        question.map_or(Told::Done, |it| look_up(&self.table, None, &it, now).unwrap())
    }

    pub(super) fn write(&mut self, operations: Vec<KvOp>) {
        assert!(operations.len() <= base::limits::TXN_OPS_MAX);
        self.index += 1;
        for operation in operations {
            let entry = match operation.verb {
                KvVerb::Set { value, .. } | KvVerb::Cas { value, .. } => {
                    Some(KvEntry { value, ..entry(&Entry::Bootstrap, Index(1), Index(self.index)) })
                }
                _ => None,
            };
            self.table.update(&operation.key, entry.as_ref());
        }
    }

    pub(super) fn token(&mut self, policy: &str, ttl: i64, now: u64) -> Token {
        let policies = vec![Link { name: policy.to_owned(), ..Link::default() }];
        let token = Token { grants: Grants { policies, ..Grants::default() }, ..Token::default() };
        let Told::Tokens(mut made) =
            self.apply(&Change::CreateToken(TokenDraft { token, ttl }), now)
        else {
            panic!("no token");
        };
        made.remove(0).record
    }

    pub(super) fn policy(&mut self, name: &str, rules: &str) -> String {
        let policy = Policy { name: name.to_owned(), rules: rules.to_owned(), ..Policy::default() };
        let Told::Policies(mut made) = self.apply(&Change::PutPolicy(policy), NOW) else {
            panic!("no policy")
        };
        made.remove(0).record.id
    }
}

#[test]
fn only_what_may_take_a_right_away_changes_the_mode_and_the_refusal_says_why() {
    let mut store = Store::new();
    let before = store.table.mode(NOW);
    let policy = store.policy("app", r#"key "a" { policy = "read" }"#);
    let token = Credential::Token(store.token("app", 0, NOW).secret);
    assert_eq!(store.table.mode(NOW), before);
    assert!(store.table.resolve(&token, NOW).unwrap().allows(Key, "a", Read));
    store.apply(&Change::DeletePolicy(policy), NOW);
    assert_ne!(store.table.mode(NOW), before);
    let Denied(why) =
        store.table.resolve(&token, NOW).unwrap().require(Key, "a", Read).unwrap_err();
    assert!(why.ends_with(r#"on "a". Its policy "app" was deleted"#), "{why}");
}

#[test]
fn a_token_expires_changes_the_mode_and_is_removed_later() {
    let mut store = Store::new();
    store.policy("app", "");
    let token = store.token("app", 60_000, NOW);
    let (credential, end) = (Credential::Token(token.secret), NOW + 60_000);
    assert_eq!(store.table.next_expiry(NOW), Some(end));
    assert!(store.table.resolve(&credential, end - 1).is_ok());
    assert_ne!(store.table.mode(end), store.table.mode(end - 1));
    assert_eq!(store.table.resolve(&credential, end), Err(Denied::expired(&token.accessor)));
    store.token("app", 0, end + 3_600_001);
    assert_eq!(store.table.resolve(&credential, end), Err(Denied::unknown_token()));
}

#[test]
fn a_policy_that_cannot_be_read_allows_nothing() {
    let mut store = Store::new();
    store.apply(&Change::Prepare(Some(Secret("root".to_owned()))), NOW);
    let broken = Policy { id: "b".to_owned(), rules: "key \"".to_owned(), ..Policy::default() };
    let broken = entry(&Entry::Policy(broken), Index(1), Index(1));
    store.table.update(&broken.key, Some(&broken));
    let link = |id: &str| Link { id: id.to_owned(), ..Link::default() };
    let token =
        |policies| Token { grants: Grants { policies, ..Grants::default() }, ..Token::default() };
    assert!(store.table.rights(&token(vec![link(MANAGEMENT_ID)])).allows(Key, "a", Read));
    assert!(
        !store.table.rights(&token(vec![link(MANAGEMENT_ID), link("b")])).allows(Key, "a", Read)
    );
}
