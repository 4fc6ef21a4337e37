//! Signatures, claims and rules, and a table that takes the plans of logins.

use std::collections::BTreeMap;

use base::model::Index;
use client::{Credential, Secret};
use serde_json::{Value, json};

use super::claims::{Identity, Refusal};
use super::config::Config;
use super::keys::{ALGORITHMS, algorithm_of, from_pem, signed_claims};
use super::records::Verified;
use super::selector::selects;
use crate::tests::{NOW, Store};
use crate::{
    Actor, AuthChange, AuthMethod, BindType, BindingRule, Change, Level, Login, Plan, Policy,
    Resource, Token, Told, plan,
};

const DEPLOY: &str = r#"deploy "shop" { policy = "write" }"#;

fn with(mut object: Value, changes: &Value) -> Value {
    object.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    object
}

fn method(changes: &Value) -> AuthMethod {
    let config = json!({"JWKSURL": "https://ci.invalid", "BoundIssuer": "ci", "BoundAudiences": ["us"],
        "ClaimMappings": {"/job/name": "job", "tag": "tag"}, "ListClaimMappings": {"groups": "groups"}});
    AuthMethod {
        name: "ci".to_owned(),
        kind: "jwt".to_owned(),
        config: with(config, changes),
        ..AuthMethod::default()
    }
}

fn identify(changes: &Value) -> Result<Identity, Refusal> {
    let claims = json!({"iss": "ci", "aud": "us", "iat": 900, "exp": 1100, "job": {"name": "Shop"}, "groups": ["a", 7]});
    Config::of(&method(&json!({}))).unwrap().identify(&with(claims, changes), 1_000_000)
}

fn rule(bind_type: BindType, name: &str) -> BindingRule {
    BindingRule {
        method: "ci".to_owned(),
        bind_type,
        bind_name: name.to_owned(),
        ..BindingRule::default()
    }
}

impl Store {
    fn with_method() -> Self {
        let mut store = Self::new();
        store.auth(AuthChange::PutMethod(AuthMethod { token_ttl: 60_000, ..method(&json!({})) }));
        store
    }

    fn auth(&mut self, change: AuthChange) -> Told {
        self.apply(&Change::Auth(change), NOW)
    }

    fn verified_login(&self, is_over_link: bool) -> AuthChange {
        let method = self.table.auth_method("CI").unwrap();
        let mut login = Login::new("ci".to_owned(), Secret::default(), BTreeMap::new());
        login.verified =
            Some(Verified { method, identity: identify(&json!({})).unwrap(), is_over_link });
        AuthChange::Login(Box::new(login))
    }

    fn log_in(&mut self, is_over_link: bool) -> Token {
        match self.auth(self.verified_login(is_over_link)) {
            Told::Tokens(mut made) => made.remove(0).record,
            other => panic!("{other:?}"),
        }
    }

    fn login_deploys(&mut self, is_over_link: bool) -> bool {
        let token = self.log_in(is_over_link);
        self.table.rights(&token).has_projects()
    }
}

/// OpenSSL has made these keys and signatures.
#[test]
fn a_signature_counts_only_with_its_key_and_its_claims() {
    let signed: BTreeMap<String, Vec<String>> =
        serde_json::from_str(include_str!("signed.json")).unwrap();
    for (signer, jwt) in signed.iter().flat_map(|(key, all)| all.iter().map(move |jwt| (key, jwt)))
    {
        let algorithm = algorithm_of(jwt, &ALGORITHMS).unwrap();
        assert_eq!(
            algorithm_of(jwt, &[jsonwebtoken::Algorithm::EdDSA]),
            Err(Refusal::Algorithm(algorithm))
        );
        let changed = jwt.replace(jwt.split('.').nth(1).unwrap(), "e30");
        for text in signed.keys() {
            let keys = [from_pem(text).unwrap()];
            assert_eq!(
                signed_claims(jwt, algorithm, &keys).is_some(),
                text == signer,
                "{algorithm:?}"
            );
            assert_eq!(signed_claims(&changed, algorithm, &keys), None);
        }
    }
}

#[test]
fn issuer_audience_and_times_are_checked() {
    for (changes, refusal) in [
        (json!({"aud": ["x", "us"], "exp": 941, "nbf": 1060}), None),
        (json!({"exp": null}), None),
        (json!({"iss": "other"}), Some(Refusal::Issuer("\"other\"".to_owned()))),
        (json!({"iss": null}), Some(Refusal::Issuer("null".to_owned()))),
        (json!({"aud": "use"}), Some(Refusal::Audience("\"use\"".to_owned()))),
        (json!({"aud": null}), Some(Refusal::Audience("null".to_owned()))),
        (json!({"exp": 940}), Some(Refusal::Expired)),
        (json!({"exp": null, "iat": 790}), Some(Refusal::Expired)),
        (json!({"nbf": 1061}), Some(Refusal::Early)),
        (json!({"exp": null, "iat": null}), Some(Refusal::Timeless)),
        (json!({"exp": "1"}), Some(Refusal::Claim("exp".to_owned()))),
        (json!({"tag": {}}), Some(Refusal::Claim("tag".to_owned()))),
    ] {
        assert_eq!(identify(&changes).err(), refusal, "{changes}");
    }
}

#[test]
fn a_configuration_that_would_not_hold_is_refused() {
    for (changes, why) in [
        (json!({"BoundAudience": "x"}), "BoundAudience"),
        (json!({"JWKSURL": ""}), "exactly one"),
        (json!({"OIDCDiscoveryURL": "https://ci.invalid"}), "exactly one"),
        (json!({"JWKSURL": "ci.invalid"}), "https://"),
        (json!({"JWKSCACert": "x"}), "no certificate"),
        (json!({"JWKSURL": "", "JWTValidationPubKeys": ["x"]}), "public key"),
        (json!({"JWTSupportedAlgs": ["HS256"]}), "HS256"),
        (json!({"ClaimMappings": {"a": "x", "b": "x"}}), "multiple"),
    ] {
        let error = Config::of(&method(&changes)).err().unwrap().to_string();
        assert!(error.contains(why), "{changes}: {error}");
    }
}

#[test]
fn selectors_see_only_the_claims_that_the_jwt_has() {
    let identity = identify(&json!({})).unwrap();
    for (selector, expected) in [
        ("value.job == Shop and 7 in list.groups", Some(true)),
        ("value.job == shop or b in list.groups", Some(false)),
        ("job in value and tag not in value and value.job matches `^S`", Some(true)),
        ("value.tag matches `.*`", Some(false)),
        ("job in value or job == Shop", None),
        ("value.tag matches `(`", None),
    ] {
        assert_eq!(selects(selector, &identity).ok(), expected, "{selector}");
    }
}

#[test]
fn a_login_gets_what_its_rules_name_until_it_expires() {
    let mut store = Store::with_method();
    store.auth(AuthChange::PutRule(rule(BindType::Role, "missing")));
    assert!(
        plan(&store.table, Actor::Server, &Change::Auth(store.verified_login(false)), NOW).is_err()
    );
    store.apply(&Change::Prepare(None), NOW);
    store.auth(AuthChange::PutRule(rule(BindType::Policy, "builtin/global-read-only")));
    store.auth(AuthChange::PutRule(rule(BindType::Service, "web-${value.job}")));
    let variable = "${value.job}".to_owned();
    store.auth(AuthChange::PutRule(BindingRule {
        variable,
        ..rule(BindType::TemplatedPolicy, "builtin/node")
    }));
    let token = Credential::Token(store.log_in(false).secret);
    let rights = store.table.resolve(&token, NOW).unwrap();
    assert!(rights.allows(Resource::Service, "web-shop", Level::Write));
    assert!(rights.allows(Resource::Node, "shop", Level::Write));
    assert!(rights.allows_all(Resource::Key, Level::Read) && !rights.writes_any(Resource::Key));
    assert!(store.table.resolve(&token, NOW + 60_000).is_err());

    let login = store.verified_login(false);
    let received = serde_json::from_value(json!(login)).unwrap();
    assert!(plan(&store.table, Actor::Server, &Change::Auth(received), NOW).is_err());
    store.auth(AuthChange::PutMethod(method(&json!({"BoundIssuer": "other"}))));
    assert!(matches!(store.auth(login), Told::Invalid(why) if why.contains("has changed")));
    let open =
        store.auth(AuthChange::PutMethod(method(&json!({"BoundIssuer": "https://gitlab.com"}))));
    assert!(matches!(open, Told::Invalid(why) if why.contains("anybody")));
}

#[test]
fn a_deleted_method_takes_all_its_tokens_along() {
    let mut store = Store::with_method();
    store.policy("app", "");
    let other = store.token("app", 0, NOW);
    store.auth(AuthChange::PutRule(rule(BindType::Policy, "app")));
    for _ in 0..200 {
        store.log_in(false);
    }
    let before = store.table.mode(NOW);
    assert!(matches!(store.auth(AuthChange::DeleteMethod("CI".to_owned())), Told::AuthMethods(_)));
    assert_eq!(store.auth(AuthChange::DeleteMethod("CI".to_owned())), Told::Done);
    assert!(store.table.own.tokens.keys().eq([&other.accessor]));
    assert_eq!(store.table.auth.keys().count(), 0);
    assert_ne!(store.table.mode(NOW), before);
}

#[test]
fn another_datacenter_gets_no_deployment_through_a_login() {
    let mut store = Store::with_method();
    store.policy("manager", r#"acl = "write""#);
    let id = store.policy("ci-shop", DEPLOY);
    let global = store.token("manager", 0, NOW);
    store.table.set_links(["dc2".to_owned()].into(), Index(store.index));
    let global = store.table.rights(&global);
    let attempt =
        |store: &Store, change: &Change| plan(&store.table, Actor::Token(&global), change, NOW);
    let put_rule = Change::Auth(AuthChange::PutRule(rule(BindType::Policy, "ci-${value.job}")));
    let Ok(Plan::Write(confined_rule, _)) = attempt(&store, &put_rule) else { panic!("no plan") };

    store.apply(&put_rule, NOW);
    let policy = Policy {
        name: "ci-new".to_owned(),
        rules: r#"deploy = "write""#.to_owned(),
        ..Policy::default()
    };
    let put_method = Change::Auth(AuthChange::PutMethod(method(&json!({}))));
    for change in [put_rule, put_method, Change::PutPolicy(policy), Change::DeletePolicy(id)] {
        assert!(attempt(&store, &change).is_err(), "{change:?}");
    }
    assert!(store.login_deploys(false));
    assert!(!store.login_deploys(true));
    store.write(confined_rule);
    assert!(!store.login_deploys(false));
}

#[test]
fn an_adopted_policy_gives_a_login_no_deployment() {
    let mut primary = Store::new().linked();
    primary.policy("shop", DEPLOY);
    let mut store = Store::with_method().linked();
    store.copy(&primary);
    store.auth(AuthChange::PutRule(rule(BindType::Policy, "shop")));
    store.write(store.table.adopt_copies());
    assert!(!store.table.has_copies() && !store.login_deploys(false));
}
