//! Plans, surveys and dry runs through the providers that a mock or a script can stand in for.

use base::lifecycle::Tasks;
use fleet_types::ingress::{Tls, Zone};
use tempfile::TempDir;

use super::{NAME, account, addresses, claimant, wish};
use crate::dns::mark::Claimant;
use crate::dns::plan::{Plan, Wish, plan};
use crate::dns::preview::preview;
use crate::dns::survey::survey;
use crate::dns::update::{renew_ttl, take_steps};
use crate::tests::{project, route, servers};
use crate::zones::{Editor, cloudflare_mock as cloudflare, program_mock as program};

async fn write_as(zone: &Zone, claimant: &Claimant, wish: &Wish) -> Plan {
    let editor = Editor::open("a.test", zone).await.unwrap();
    let plan = plan(&survey(&editor, "a.test", wish).await.unwrap(), claimant, wish);
    take_steps(&editor, &wish.name, &plan.steps).await.unwrap();
    plan
}

async fn write(zone: &Zone, wish: &Wish) -> Plan {
    write_as(zone, &claimant("own", 1, 0), wish).await
}

fn lines(folder: &TempDir) -> Vec<String> {
    std::fs::read_to_string(folder.path().join("records"))
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

#[tokio::test]
async fn cloudflare_has_the_records_on_several_pages_and_behind_its_proxy() {
    let tasks = Tasks::new();
    let (account, zone) = cloudflare::start(&tasks).await;
    let mut of_0_6 = claimant("own", 1, 0);
    of_0_6.has_old_servers = true;
    write_as(&zone, &of_0_6, &wish(&[1, 2, 3])).await;
    write(&zone, &wish(&[1])).await;
    assert_eq!(cloudflare::contents(&account), ["192.0.2.1 60 null"]);
    assert_eq!(account.lock().records.len(), 2);

    let slower = Zone { ttl: 120, ..zone.clone() };
    renew_ttl(&Editor::open("a.test", &slower).await.unwrap(), NAME, &addresses(&[1]))
        .await
        .unwrap();
    assert_eq!(cloudflare::contents(&account), ["192.0.2.1 120 null"]);

    account.lock().records[1]["proxied"] = true.into();
    write(&zone, &wish(&[2])).await;
    assert_eq!(cloudflare::contents(&account), ["192.0.2.2 1 true"]);
    assert_eq!(write(&zone, &wish(&[2])).await.steps, []);
}

#[tokio::test]
async fn a_program_keeps_the_addresses() {
    let mail = "www.a.test MX 10 mail.a.test.";
    let (folder, zone) = program::start(&format!("{mail}\n"));
    write(&zone, &wish(&[1, 2])).await;
    write(&zone, &wish(&[2])).await;
    let [first, address, mark] = &lines(&folder)[..] else { panic!("{:?}", lines(&folder)) };
    assert_eq!([first, address], [mail, "www.a.test A 192.0.2.2"]);
    assert!(mark.starts_with("www.a.test TXT portolan-"), "{mark}");

    write(&zone, &Wish { has_route: false, is_pruned: true, ..wish(&[]) }).await;
    assert_eq!(lines(&folder), [mail]);
}

#[tokio::test]
async fn the_wildcard_that_answers_is_that_of_the_closest_parent() {
    for (name, records, expected) in [
        ("x.y.a.test", "*.a.test A 192.0.2.80", "*.a.test leads its visitors to 192.0.2.80"),
        ("*.y.a.test", "*.a.test A 192.0.2.80", "*.a.test leads its visitors to 192.0.2.80"),
        (
            "x.y.a.test",
            "*.a.test A 192.0.2.80\n*.y.a.test A 192.0.2.81",
            "*.y.a.test leads its visitors to 192.0.2.81",
        ),
        ("x.a.test", "*.a.test CNAME old.b.test.", "*.a.test leads its visitors to old.b.test"),
        ("x.a.test", "*.a.test CNAME a.test.\na.test A 192.0.2.1", ""),
        ("x.y.a.test", "*.a.test A 192.0.2.80\ny.a.test TXT exists", ""),
        ("x.a.test", "*.a.test A 192.0.2.80\nx.a.test TXT exists", ""),
        ("a.test", "*.a.test A 192.0.2.80", ""),
    ] {
        let (_folder, zone) = program::start(&format!("{records}\n"));
        let conflict = write(&zone, &Wish { name: name.to_owned(), ..wish(&[1]) }).await.conflict;
        let found = conflict.map_or_default(|conflict| {
            conflict
                .to_string()
                .replace("the wildcard record ", "")
                .split(", and would")
                .next()
                .unwrap()
                .to_owned()
        });
        assert_eq!(found, expected, "{name} with {records}");
    }
}

#[tokio::test]
async fn a_dry_run_shows_each_change_of_dns_and_makes_none() {
    let (folder, zone) = program::start(
        "*.old.a.test A 192.0.2.80\nwww.a.test CNAME b.test.\nused.a.test A 192.0.2.9\n",
    );
    let mut state = servers();
    state.live.remove("h3");
    state.ingress.account = Some(account("own"));
    state.ingress.zones.insert("a.test".to_owned(), Zone { keeps_addresses: true, ..zone });
    let before = lines(&folder);

    let routes = ["new.a.test", "used.a.test", "www.a.test", "x.y.old.a.test"]
        .map(|name| route(name, "", Tls::Off));
    let shown = preview(&state, "shop", &project(&routes), false).await;
    let changes: Vec<_> = shown
        .decisions
        .iter()
        .map(|change| format!("{} {} {}", change.action, change.name, change.host))
        .collect();
    assert_eq!(changes, ["create new.a.test A 1.2.3.1 h1", "create new.a.test A 1.2.3.2 h2"]);
    let causes = ["(192.0.2.9)", "a CNAME to b.test", "no longer answer for y.old.a.test"];
    assert_eq!(shown.warnings.len(), causes.len(), "{shown:?}");
    assert!(
        shown.warnings.iter().zip(causes).all(|(warning, cause)| warning.contains(cause)),
        "{shown:?}"
    );
    assert_eq!(lines(&folder), before);
}

#[tokio::test]
async fn the_dry_run_of_down_shows_which_records_go_and_which_stay() {
    let (folder, zone) = program::start("*.old.a.test A 1.2.3.3\n");
    let mut state = servers();
    let routes = ["stays.a.test", "x.old.a.test"].map(|name| route(name, "", Tls::Off));
    let own = [[1, 2, 3, 1].into(), [1, 2, 3, 3].into()].into();
    for route in &routes {
        let working: std::collections::BTreeSet<_> = [[1, 2, 3, 1].into()].into();
        let wish = Wish {
            name: route.host.clone(),
            wanted: working.clone(),
            working,
            hosts: Clone::clone(&own),
            ..wish(&[])
        };
        write(&zone, &wish).await;
    }
    state.projects.insert("shop".to_owned(), project(&routes));
    state.ingress.account = Some(account("own"));
    state.ingress.identity =
        Some(fleet_types::ingress::Identity { cluster: "00000001".to_owned(), rank: 0 });
    state.ingress.zones.insert("a.test".to_owned(), Zone { keeps_addresses: true, ..zone });

    let shown = preview(&state, "shop", &project(&[]), false).await;
    let changes: Vec<_> =
        shown.decisions.iter().map(|change| format!("{} {}", change.action, change.name)).collect();
    assert_eq!(changes, ["remove x.old.a.test A 1.2.3.1"]);
    assert!(
        shown.warnings[0].starts_with("the DNS records of stays.a.test would stay"),
        "{shown:?}"
    );
    assert_eq!(lines(&folder).len(), 5);
}
