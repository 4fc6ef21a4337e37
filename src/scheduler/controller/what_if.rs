//! What the loss of each host would do to the quorum, the sites and the projects (pure).

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::ingress::NameView;
use fleet_types::template::Blobs;
use fleet_types::what_if::{Effect, Forecast, Harm, Target};
use fleet_types::{Standing, State};
use forecast::{Advisor, Site, cost_of_loss, effects_of_loss, unready_containers};

/// For how many containers one answer makes plans. It then takes a few seconds of a processor.
const CONTAINERS_MAX: usize = 100_000;
/// Maximum number of hosts in one answer.
const HOSTS_MAX: usize = 200;

/// Examines the loss of one host, or of each that is up. `voters` says of each voting server whether it works.
pub fn forecast(
    mut state: State,
    voters: &BTreeMap<String, bool>,
    only: Option<&str>,
    blobs: &Blobs,
) -> Forecast {
    let names = ingress::names(&state, None);
    let up = state.hosts.keys().filter(|host| state.standing(host) == Standing::Up);
    let working = voters.iter().filter(|(_, works)| **works).map(|(name, _)| name);
    let all: BTreeSet<_> =
        up.chain(working).filter(|host| only.is_none_or(|only| only == *host)).cloned().collect();

    // If not all fit, the hosts with a role or with data come first.
    let with_data: BTreeSet<_> = state.volumes.values().map(|volume| &volume.host).collect();
    let mut hosts = Vec::from_iter(all);
    hosts.sort_by_key(|host| {
        (
            !voters.contains_key(host),
            !state.ingress.served.contains_key(host),
            !with_data.contains(host),
        )
    });

    let mut forecast = Forecast { unready: unready_containers(&state), ..Forecast::default() };
    let mut advisor = Advisor::new(blobs);
    let mut cost = 0;
    for host in hosts {
        if cost > CONTAINERS_MAX || forecast.hosts.len() >= HOSTS_MAX {
            forecast.skipped.insert(host);
            continue;
        }
        cost += cost_of_loss(&state, &host);

        let mut effects = Vec::from_iter(of_quorum(voters, &host));
        let has_quorum = effects.is_empty();
        effects.extend(
            names
                .iter()
                .filter_map(|(name, view)| of_site(&state, (name, view), &host, has_quorum)),
        );
        effects.extend(effects_of_loss(&mut state, &host, has_quorum, &mut advisor));
        effects.sort_by_key(|effect| (effect.harm, effect.target));
        forecast.hosts.insert(host, effects);
    }
    forecast
}

/// The host names of a project that have only one entry host.
pub(crate) fn sites_with_one_entry(state: &State, project: &str) -> Vec<Site> {
    let names = ingress::names(state, Some(project)).into_iter();
    let lonely = names.filter(|(_, view)| view.hosts.len() == 1);
    let sites = lonely.filter_map(|(name, view)| {
        let host = view.hosts.into_keys().next()?;
        Some(Site { name, host, remedy: remedy_for_only_entry(state) })
    });
    sites.collect()
}

fn of_quorum(voters: &BTreeMap<String, bool>, host: &str) -> Option<Effect> {
    let left = voters.iter().filter(|(name, works)| **works && *name != host).count();
    if !voters.contains_key(host) || left > voters.len() / 2 {
        return None;
    }

    let remedy = if voters.len() < 3 {
        "three servers: portolan node add USER@HOST, or portolan node promote HOST"
    } else {
        "bring the other servers back, or replace them"
    };
    Some(Effect {
        harm: Harm::Stops,
        target: Target::Quorum,
        name: String::new(),
        text: "the servers have no quorum: containers keep running, but nothing is deployed or replaced".to_owned(),
        remedy: Some(remedy.to_owned()),
    })
}

fn of_site(
    state: &State,
    (name, view): (&str, &NameView),
    host: &str,
    has_quorum: bool,
) -> Option<Effect> {
    let is_entry = view.hosts.contains_key(host) || view.leaving.contains(host);
    let is_unlisted = view.is_kept && !view.published.is_empty() && !view.published.contains(host);
    if !is_entry || is_unlisted {
        return None;
    }

    let has_other =
        view.hosts.keys().any(|other| other != host && state.standing(other) == Standing::Up);
    let has_problem = state.ingress.entrances.get(name).is_some_and(|own| own.problem.is_some());
    let (harm, text, remedy) = if !has_other {
        let remedy = remedy_for_only_entry(state);
        (Harm::Stops, format!("{name} is down: {host} is its only entry host"), Some(remedy))
    } else if view.is_kept && has_quorum && !has_problem {
        let text = format!(
            "visitors of {name} may try {host} first, until resolvers have dropped it: about {} s",
            view.ttl + 20
        );
        (Harm::Pauses, text, None)
    } else {
        let text = format!(
            "visitors of {name} whom DNS leads to {host} wait or fail, until you change DNS"
        );
        (
            Harm::Stops,
            text,
            (!view.is_kept).then_some("portolan ingress dns add --provider NAME --addresses ZONE"),
        )
    };
    Some(Effect {
        harm,
        target: Target::Site,
        name: name.to_owned(),
        text,
        remedy: remedy.map(str::to_owned),
    })
}

fn remedy_for_only_entry(state: &State) -> &'static str {
    let settings = state.ingress.settings.as_ref();
    if state.hosts.keys().any(|host| ingress::label(state, host) == Some(true)) {
        "portolan node label HOST ingress=yes, for a second host"
    } else if state.hosts.len() < 2 {
        "portolan node add USER@HOST"
    } else if state.servers.len() < 2 {
        "portolan node label HOST ingress=yes, for two hosts"
    } else if settings.is_none_or(|own| own.servers_are_entries != Some(true)) {
        "portolan ingress set --entry-hosts servers"
    } else {
        "a second entry host; \"portolan ingress ls\" says why the other servers are none"
    }
}

#[cfg(test)]
mod tests {
    use client::Raw;
    use fleet_types::ingress::Zone;
    use serde_json::json;

    use super::*;

    /// Three servers that are entry hosts of the name `a.b`. h1 is its home.
    fn servers() -> State {
        let mut state = State::default();
        let route = json!({"host": "a.b", "network": "n", "target": "web.n", "port": 80});
        let mut records = vec![
            (
                "project/shop".to_owned(),
                json!({"home": "h1", "services": {"web": {"routes": [route]}}}),
            ),
            ("ingress/settings".to_owned(), json!({"servers_are_entries": true})),
        ];
        for number in 1..=3 {
            let host = format!("h{number}");
            records.push((
                format!("host/{host}"),
                json!({"id": host, "address": format!("1.2.3.{number}")}),
            ));
            records.push((format!("live/{host}"), json!({})));
            state.servers.insert(host);
        }
        for (key, record) in records {
            state.apply(&key, Some((&Raw::of(&record), 1)));
        }
        state
    }

    fn with_zone() -> State {
        let mut state = servers();
        state
            .ingress
            .zones
            .insert("a.b".to_owned(), Zone { keeps_addresses: true, ..Zone::default() });
        state
    }

    #[test]
    fn the_forecast_for_a_site_depends_on_its_hosts_its_zone_and_the_quorum() {
        let effects = |state: State, working: usize| {
            let voters: BTreeMap<_, _> =
                (1..=3).map(|number| (format!("h{number}"), number <= working)).collect();
            let all =
                forecast(state, &voters, Some("h1"), &Blobs::default()).hosts.remove("h1").unwrap();
            all.into_iter()
                .map(|effect| (effect.target, effect.harm, effect.remedy.unwrap_or_default()))
                .collect::<Vec<_>>()
        };
        let site = |harm, remedy: &str| (Target::Site, harm, remedy.to_owned());
        assert_eq!(effects(with_zone(), 3), [site(Harm::Pauses, "")]);
        assert_eq!(
            effects(servers(), 3),
            [site(Harm::Stops, "portolan ingress dns add --provider NAME --addresses ZONE")]
        );

        let mut at_home = servers();
        at_home.ingress.settings = None;
        assert_eq!(
            effects(at_home, 3),
            [site(Harm::Stops, "portolan ingress set --entry-hosts servers")]
        );

        let without_quorum = effects(with_zone(), 2);
        assert_eq!(
            (without_quorum[0].0, &without_quorum[1]),
            (Target::Quorum, &site(Harm::Stops, ""))
        );
    }

    #[test]
    fn up_names_a_site_with_one_entry_host_and_the_advice_gives_it_a_second() {
        let mut state = servers();
        let project = state.projects.keys().next().unwrap().clone();
        assert_eq!(sites_with_one_entry(&state, &project), []);

        state.servers = ["h1".to_owned()].into();
        let site = sites_with_one_entry(&state, &project).remove(0);
        assert_eq!(site.host, "h1");
        assert_eq!(site.remedy, "portolan node label HOST ingress=yes, for two hosts");

        for host in ["h1", "h2"] {
            let settings = state.settings.entry(host.to_owned()).or_default();
            settings.labels.insert("ingress".to_owned(), "yes".to_owned());
        }
        assert_eq!(sites_with_one_entry(&state, &project), []);
    }
}
