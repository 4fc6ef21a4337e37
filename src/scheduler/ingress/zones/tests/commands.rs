//! What the commands for zones refuse.

use fleet_types::State;
use fleet_types::ingress::{Provider, Zone, ZoneKey, check_claims};
use serde_json::{from_value, json};

use super::zone;
use crate::zones::commands::{check_removal, check_zone};

#[test]
fn an_invalid_zone_is_refused() {
    let cloudflare =
        |url: &str| zone(Provider::Cloudflare { endpoint: url.to_owned(), id: String::new() });
    let right = cloudflare("https://api.test/");
    assert_eq!(check_zone("a.test", &right), Ok(()));
    assert_eq!(check_zone("_acme-challenge.a.test", &right), Ok(()));

    for (name, zone, text) in [
        ("*.a.test", right.clone(), "no name of a zone"),
        ("a.test", Zone { ttl: 0, ..right.clone() }, "-ttl"),
        ("a.test", Zone { ttl: 1, ..right.clone() }, "Cloudflare needs"),
        ("a.test", Zone { key: ZoneKey::default(), ..right.clone() }, "standard input"),
        (
            "a.test",
            Zone { key: ZoneKey("a\r\nb: c".to_owned()), ..right.clone() },
            "standard input",
        ),
        ("a.test", Zone { key: ZoneKey("a".repeat(20_000)), ..right }, "bytes"),
        ("a.test", cloudflare("http://api.test/"), "https://"),
        ("a.test", zone(Provider::Exec { program: "./dns".to_owned() }), "absolute path"),
    ] {
        assert!(check_zone(name, &zone).unwrap_err().contains(text), "{text}");
    }
}

#[test]
fn a_wildcard_needs_a_zone_for_as_long_as_it_is_deployed() {
    let route = json!({"host": "*.b.a.test", "network": "n", "target": "web.n", "port": 80});
    let project = from_value(json!({"services": {"web": {"routes": [route]}}})).unwrap();
    let mut state = State::default();
    assert!(
        check_claims(&state, "shop", &project).unwrap_err().to_string().contains("ingress dns add")
    );

    state.ingress.zones.insert("a.test".to_owned(), Zone::default());
    assert_eq!(check_claims(&state, "shop", &project), Ok(()));
    state.projects.insert("shop".to_owned(), project);
    assert!(check_removal(&state, "a.test").unwrap_err().to_string().contains("needs this zone"));

    state.ingress.zones.insert("_acme-challenge.b.a.test".to_owned(), Zone::default());
    assert!(check_removal(&state, "a.test").is_ok() && check_removal(&state, "c.test").is_err());
}
