//! The pure parts: who gets which key, the claims, the back-off, and the files of an entry host.

mod default_image;
mod entry_hosts;
mod protection;

use std::collections::BTreeMap;

use client::{Raw, Record};
use engines::proxy::{Answer, Seen};
use fleet_types::ingress::{
    Bundle, DAY, Entry, HOUR, IngressChange, Issued, Name, Pending, Route, Served, Settings, Tls,
    check_claims, inspect, is_crowded,
};
use fleet_types::{Host, HostSettings, Project, Service, State};

pub(crate) use self::entry_hosts::{serve, servers};
use super::commands::{apply, hurry};
use super::entries::sites;
use super::probe::Probe;
use super::records::differences;
use super::view::{problems, unserved};

pub(crate) const NOW: u64 = 1_800_000_000;
const DIRECTORY: &str = "https://authority.test/";

/// A certificate that has signed itself, from 2020 to 2060.
fn certificate(name: &str) -> Bundle {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
    parameters.not_before = rcgen::date_time_ymd(2020, 1, 1);
    parameters.not_after = rcgen::date_time_ymd(2060, 1, 1);
    parameters.serial_number = Some(vec![0x80, 1].into());
    parameters.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![7, 8]);
    parameters.use_authority_key_identifier_extension = true;
    Bundle { chain: parameters.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
}

pub(crate) fn route(host: &str, path: &str, tls: Tls) -> Route {
    let (network, target) = ("n".to_owned(), "web.n".to_owned());
    Route {
        host: host.to_owned(),
        path: path.to_owned(),
        network,
        target,
        port: 80,
        tls,
        ..Route::default()
    }
}

pub(crate) fn project(routes: &[Route]) -> Project {
    let service = Service { routes: routes.to_vec(), ..Service::default() };
    let services = [("web".to_owned(), service)].into();
    Project { home: "h1".to_owned(), services, ..Project::default() }
}

fn issued(lifetime: u64, now: u64) -> Issued {
    let (directory, not_after) = (DIRECTORY.to_owned(), now + lifetime);
    Issued { directory, obtained_at: now, not_before: now, not_after, ..Issued::default() }
}

pub(crate) fn put(state: &mut State, key: &str, record: &impl Record) {
    state.apply(key, Some((&Raw::of(record), 1)));
}

fn fleet() -> State {
    let mut state = State::default();
    for host in ["h1", "h2", "h3"] {
        put(&mut state, &format!("host/{host}"), &Host::default());
        put(&mut state, &format!("live/{host}"), &Raw::default());
    }
    state
}

/// Carries out the leader's writes until it has none, and returns the keys of the entry hosts.
pub(crate) fn settle(state: &mut State) -> String {
    for _ in 0..4 {
        let blob = |key: &str| (key == "blob/shop/secret").then(|| Raw("own".into()));
        let writes = differences(state, &sites(state), false, blob);
        if writes.is_empty() {
            return state.ingress.entries.keys().cloned().collect::<Vec<_>>().join(" ");
        }
        for (key, raw) in writes {
            state.apply(&key, raw.as_ref().map(|raw| (raw, 1)));
        }
    }
    panic!("the leader keeps writing");
}

#[test]
fn only_entry_hosts_get_keys_and_a_certificate_outlives_its_project() {
    let mut state = fleet();
    put(&mut state, "project/shop", &project(&[]));
    assert!(differences(&state, &sites(&state), false, |_| None).is_empty());

    let own = Tls::Own { id: "secret".to_owned(), not_after: u64::MAX };
    let shop =
        project(&[route("a.b", "", Tls::Acme), route("c.d", "", own), route("e.f", "", Tls::Off)]);
    put(&mut state, "project/shop", &shop);
    assert_eq!(settle(&mut state), "h1/key:c.d h1/routes");
    let entry = &state.ingress.entries["h1/routes"].0;
    assert!(!String::from_utf8_lossy(entry).contains("secret"));
    let mut names = Entry::decode(entry).unwrap().names;
    names.retain(|_, thumbprint| !thumbprint.is_empty());
    assert_eq!(names.keys().collect::<Vec<_>>(), ["a.b"]);

    let certificate = Some(issued(DAY, base::time::wall_seconds()));
    put(&mut state, "ingress/name/a.b", &Name { certificate, ..Name::default() });
    let labels = [("ingress".to_owned(), "yes".to_owned())].into();
    put(&mut state, "settings/h2", &HostSettings { labels, ..HostSettings::default() });
    assert_eq!(settle(&mut state), "h2/key:a.b h2/key:c.d h2/routes");
    put(&mut state, "project/shop", &Project { is_ending: true, ..shop.clone() });
    assert_eq!(settle(&mut state), "");
    put(&mut state, "project/shop", &shop);
    assert_eq!(settle(&mut state), "h2/key:a.b h2/key:c.d h2/routes");
}

#[test]
fn a_host_and_path_has_one_owner() {
    let mut state = fleet();
    put(&mut state, "project/shop", &project(&[route("a.b", "/x", Tls::Acme)]));
    let claim =
        |name, host, path| check_claims(&state, name, &project(&[route(host, path, Tls::Off)]));
    assert_eq!(
        claim("blog", "a.b", "/x").unwrap_err().to_string(),
        "a.b/x belongs to service web of project shop; remove it there first, or give web another host or path"
    );
    assert_eq!(
        claim("blog", "../a", "").unwrap_err().to_string(),
        "web has an invalid x-ingress for \"../a\""
    );
    assert_eq!([claim("shop", "a.b", "/x"), claim("blog", "a.b", "/x/y")], [Ok(()), Ok(())]);
}

#[test]
fn no_pattern_of_failures_meets_the_limits_of_the_authority() {
    for (is_interrupted, is_hurried, in_a_month) in
        [(false, false, 37), (true, false, 2880), (false, true, 2880)]
    {
        let (mut name, mut times, mut now) = (Name::default(), Vec::new(), NOW);
        while now < NOW + 30 * DAY {
            name.begin(DIRECTORY, now);
            times.push(now);
            (name.is_running, name.is_hurried) = (is_interrupted, is_hurried);
            name.order = Some(Pending::default());
            now = name.due_at(DIRECTORY).max(now);
        }
        assert!(times.windows(5).all(|five| five[4] - five[0] >= HOUR));
        assert_eq!(times.len(), in_a_month);
    }
}

#[test]
fn renewal_is_early_but_never_at_once() {
    let mut name = Name::default();
    name.begin(DIRECTORY, NOW);
    name.succeed(issued(90 * DAY, NOW));
    assert_eq!((name.due_at(DIRECTORY), name.due_at("https://other.test/")), (NOW + 60 * DAY, 0));
    for (suggested, expected) in [(NOW + 9 * DAY, 9), (0, 1), (NOW + 200 * DAY, 75)] {
        let mut certificate = issued(90 * DAY, NOW);
        certificate.plan_renewal(Some(suggested));
        assert_eq!(certificate.renew_at, NOW + expected * DAY);
    }
    for _ in 0..3 {
        hurry(&mut name, DIRECTORY, NOW).unwrap();
        name.begin(DIRECTORY, NOW);
        name.succeed(issued(90 * DAY, NOW));
    }
    assert!(hurry(&mut name, DIRECTORY, NOW + 6 * DAY).is_err());
}

#[test]
fn many_new_names_of_one_domain_wait() {
    let directory = Settings::default().directory;
    let name = Name { issued: [(directory.clone(), vec![NOW])].into(), ..Name::default() };
    let names = (0..45).map(|at| (format!("n{at}.shop.co.uk"), name.clone())).collect();
    let waits = |host, now| is_crowded(&names, host, &directory, now);
    assert!(waits("new.shop.co.uk", NOW));
    assert!(!waits("n1.shop.co.uk", NOW) && !waits("other.co.uk", NOW));
    assert!(!waits("new.shop.co.uk", NOW + 7 * DAY));
}

#[test]
fn a_certificate_gives_its_times_and_ids() {
    let facts = inspect(&certificate("a.b"), "a.b").unwrap();
    assert_eq!((facts.not_before, facts.not_after), (1_577_836_800, 2_840_140_800));
    assert_eq!((facts.serial, facts.authority), (vec![0, 0x80, 1], Some(vec![7, 8])));
}

#[test]
fn status_names_what_an_administrator_must_mend() {
    let mut state = fleet();
    let own = Tls::Own { id: String::new(), not_after: NOW + DAY };
    put(
        &mut state,
        "project/shop",
        &project(&[route("a.b", "", Tls::Acme), route("c.d", "", own)]),
    );
    let (certificate, error) = (Some(issued(90 * DAY, NOW - 80 * DAY)), Some("no".to_owned()));
    put(&mut state, "ingress/name/a.b", &Name { certificate, error, ..Name::default() });
    put(
        &mut state,
        "served/h1",
        &Served { problem: Some("is sad".to_owned()), ..Served::default() },
    );
    let expected = [
        "the entry host h1 is sad",
        "visitors can't reach a.b: none of its entry hosts serves it",
        "the certificate of a.b ends at 2027-01-25 08:00 UTC",
        "the order for a.b has failed, and is repeated at 2027-01-15 08:00 UTC: no",
        "visitors can't reach c.d: none of its entry hosts serves it",
        "the certificate of c.d ends at 2027-01-16 08:00 UTC; run \"compose up\" with a new one",
    ];
    let sentences: Vec<_> = problems(&state, NOW).iter().map(ToString::to_string).collect();
    assert_eq!(sentences, expected);

    let at = |host: &str, last: u8| [(host.to_owned(), vec![[192, 0, 2, last].into()])].into();
    let probe = Probe {
        has_tls: true,
        needs_http: true,
        hosts: at("h1", 1),
        strangers: at("h2", 2),
        ..Probe::default()
    };
    let seen = |last: u8, http, has_https| {
        probe.finding(&[([192, 0, 2, last].into(), Seen { http, has_https })])
    };
    let found = |last, answer| seen(last, answer, true);
    assert!(seen(1, Answer::EntryHost, false).unwrap().ends_with("port 443 is closed"));
    assert!(found(2, Answer::EntryHost).unwrap().contains("192.0.2.2, which is no entry host"));
    assert_eq!(found(9, Answer::EntryHost), None);
    for last in [1, 9] {
        assert!(found(last, Answer::OtherCluster).unwrap().contains("another cluster answers"));
    }
    assert!(found(1, Answer::Nothing).unwrap().starts_with("port 80 of h1 (192.0.2.1) is closed"));
    assert!(found(9, Answer::Other).unwrap().contains("192.0.2.9, which is no entry host"));
}

#[test]
fn invalid_settings_are_refused() {
    let key = certificate("a.b").key;
    for (field, value) in
        [("image", "A B"), ("directory", "http://a.b/"), ("email", "a"), ("root", &key)]
    {
        let change: IngressChange =
            serde_json::from_value(serde_json::json!({ field: value })).unwrap();
        assert!(apply(&change, &mut Settings::default()).is_err(), "{field}");
    }
}

#[test]
fn the_default_authority_is_lets_encrypt() {
    assert_eq!(Settings::default().directory, instant_acme::LetsEncrypt::Production.url());
}

#[test]
fn an_earlier_release_finds_a_dead_end_in_place_of_a_protected_route() {
    let (mut state, mut admin) = (fleet(), route("a.b", "/admin", Tls::Off));
    admin.options.users = Some("secret".to_owned());
    let shop = project(&[route("a.b", "", Tls::Off), admin]);
    put(&mut state, "project/shop", &shop);
    assert!(settle(&mut state).starts_with("h1/auth:"));
    let stored = state.ingress.entries["h1/routes"].0.clone();
    let text = String::from_utf8_lossy(&stored);
    assert!(!text.contains("secret"));
    let earlier: Entry = serde_json::from_str(&text.replace("extended", "unknown")).unwrap();
    assert!(earlier.routes[1].is_valid());
    assert_eq!([0, 1].map(|at| &earlier.routes[at].target), ["web.n", "needs-upgrade.invalid"]);

    let Entry { names, options, .. } = Entry::decode(&stored).unwrap();
    for (options, expected) in
        [(None, (1, 2)), (Some(BTreeMap::new()), (0, 2)), (Some(options), (0, 0))]
    {
        put(
            &mut state,
            "served/h1",
            &Served { names: names.clone(), options, ..Served::default() },
        );
        assert_eq!((problems(&state, NOW).len(), unserved(&state, "shop", &shop).len()), expected);
    }
}

#[test]
fn a_busy_authority_is_asked_again_when_it_says() {
    let (mut name, mut now) = (Name::default(), NOW);
    for (asked, expected) in
        [(2, 2), (2, 2), (0, 4), (60, 60), (2, 16), (DAY, DAY), (u64::MAX, 7 * DAY)]
    {
        name.begin(DIRECTORY, now);
        (name.is_running, name.is_limited) = (false, true);
        name.defer(asked, now);
        assert!(hurry(&mut name, DIRECTORY, now).is_err());
        now += expected + 1;
        assert_eq!((name.due_at(DIRECTORY), name.due_at("https://other.test/")), (now, 0));
    }
}
