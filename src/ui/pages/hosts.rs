//! The members of the cluster, with what the scheduler knows of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fleet_types::Resources;
use fleet_types::overview::{HostLine, HostOverview};
use serde::Deserialize;

use super::container;
use super::services::{Check, NodeServices, STALE, add_outputs, health};
use super::table::Made;
use crate::api::{ApiError, Visit, optional};
use crate::text::{bytes, count, named};
use crate::view::{Body, Cell, Link, Notice, Page, ROWS_MAX, Table, Tone};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    addr: String,
    tags: BTreeMap<String, String>,
    status: u8,
}

/// What gossip and the scheduler know of one host. Either may not know it.
#[derive(Clone, Copy, Default)]
struct Host<'a> {
    member: Option<&'a Member>,
    line: Option<&'a HostLine>,
}

impl<'a> Host<'a> {
    fn state(self) -> (Tone, &'static str) {
        match (self.member.map(|member| member.status), self.line) {
            (Some(2 | 3), _) => (Tone::Off, "has left"),
            (Some(4), _) => (Tone::Bad, "no answer"),
            (_, Some(HostLine { problem: Some(_), .. })) => (Tone::Bad, "can't run containers"),
            (_, Some(HostLine { is_up: false, .. })) => (Tone::Bad, "down"),
            (_, Some(HostLine { is_drained: true, .. })) => (Tone::Off, "drained"),
            _ => (Tone::Good, "up"),
        }
    }

    /// Whether gossip has lost it, or its lease has ended for no known reason.
    fn is_silent(self) -> bool {
        match self.member.map(|member| member.status) {
            Some(2 | 3) => false,
            Some(4) => true,
            _ => self.line.is_some_and(|line| line.problem.is_none() && !line.is_up),
        }
    }

    fn tag(self, name: &str) -> &'a str {
        self.member.and_then(|member| member.tags.get(name)).map_or("", String::as_str)
    }

    fn role(self) -> &'static str {
        if self.tag("role") == "consul" { "server" } else { "agent" }
    }

    fn address(self) -> &'a str {
        self.member
            .map(|member| &member.addr)
            .or(self.line.map(|line| &line.address))
            .map_or("", String::as_str)
    }

    fn labels(self) -> Vec<String> {
        self.line
            .iter()
            .flat_map(|line| &line.labels)
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }
}

/// The processor and the memory.
fn shares(used: Resources, capacity: Resources) -> [Cell; 2] {
    let percent = used.millicpus.saturating_mul(100).checked_div(capacity.millicpus).unwrap_or(0);
    [
        Cell::share(used.millicpus, capacity.millicpus, format!("{percent} %")),
        Cell::share(used.memory, capacity.memory, bytes(used.memory)),
    ]
}

/// Without a leader there is no overview, and the rest of the page is most needed then.
fn if_readable<T>(overview: Result<T, ApiError>) -> (Option<T>, Option<Notice>) {
    match optional(overview) {
        Ok(lines) => (lines, None),
        Err(why) => {
            let text = format!("Containers and use can't be read: {why}");
            (None, Some(Notice::new(Tone::Warn, &text)))
        }
    }
}

pub(super) async fn list(visit: &Visit<'_>) -> Made {
    let (members, lines) = futures::join!(
        visit.get::<Vec<Member>>("agent/members", "", &[]),
        visit.overview::<BTreeMap<String, HostLine>>("hosts", &[]),
    );
    let (members, (lines, unread)) = (members?, if_readable(lines));

    let mut all = BTreeMap::<&str, Host<'_>>::new();
    for member in &members {
        all.entry(&member.name).or_default().member = Some(member);
    }
    for (name, line) in lines.iter().flatten() {
        all.entry(name).or_default().line = Some(line);
    }

    let mut found: Vec<_> =
        all.into_iter().filter(|(name, host)| matches_search(visit, name, *host)).collect();
    found.sort_by_key(|(_, host)| Reverse((host.state().0 == Tone::Bad, host.role() == "server")));

    let columns =
        &["Host", "State", "Role", "Address", "Version", "Containers", "CPU", "Memory", "Labels"];
    let columns = if lines.is_some() { columns } else { &columns[..5] };
    let none = Body::Empty(
        "You may see no host",
        "A token needs this rule for that:".into(),
        r#"node_prefix "" { policy = "read" }"#,
    );

    let mut page = Page::section("Hosts");
    page.add("", Body::Notices(unread.into_iter().collect()));
    page.list(
        visit,
        "Name, address, role, state or label",
        Table::paged(visit, columns, found, host_row),
        none,
    );
    Ok(page)
}

fn matches_search(visit: &Visit<'_>, name: &str, host: Host<'_>) -> bool {
    visit.finds([name, host.address(), host.role(), host.state().1])
        || visit.finds(host.labels().iter().map(String::as_str))
}

fn host_row((name, host): (&str, Host<'_>)) -> Vec<Cell> {
    let (tone, state) = host.state();
    let mut cells = vec![
        Cell::link(name, named("host", name)),
        Cell::badge(tone, state),
        Cell::new(host.role()),
        Cell::code(host.address()),
        Cell::new(host.tag("portolan")),
        Cell::new(host.line.map_or_default(|line| line.containers.to_string())),
    ];
    cells.extend(
        host.line.filter(|line| line.is_up).map_or_default(|line| shares(line.used, line.capacity)),
    );
    cells.push(Cell::tags(host.labels()));
    cells
}

pub(super) async fn show(visit: &Visit<'_>) -> Made {
    let (name, number) = (visit.param("name"), visit.page_number().to_string());
    let (members, overview, checks, services) = futures::try_join!(
        visit.get::<Vec<Member>>("agent/members", "", &[]),
        async {
            Ok(visit.overview::<HostOverview>("host", &[("host", name), ("page", &number)]).await)
        },
        visit.get::<Vec<Check>>("health/node/", name, STALE),
        visit.get::<Option<NodeServices>>("catalog/node/", name, STALE),
    )?;
    let member = members.iter().find(|member| member.name == name);
    let (overview, unread) = if_readable(overview);
    if member.is_none() && overview.is_none() && services.is_none() {
        return Err(ApiError::missing(format!("There is no host {name} that you may see.")));
    }
    let line = overview.as_ref().map(|HostOverview { view, .. }| HostLine {
        is_up: view.is_up,
        is_drained: view.settings.is_drained,
        address: view.host.address.clone(),
        labels: view.settings.labels.clone(),
        problem: view.host.problem.clone(),
        ..HostLine::default()
    });
    let (host, mut page) = (Host { member, line: line.as_ref() }, Page::below("Hosts", name));
    let (tone, state) =
        if member.is_none() && line.is_none() { (Tone::Off, "has no agent") } else { host.state() };
    page.badge = Some(Cell::badge(tone, state));
    let silent = "This host does not answer. It may be off or cut off, or its agent has stopped. If it runs, \
                  \"portolan status\" there says why.";
    let mut notices = Vec::from_iter(host.is_silent().then(|| Notice::new(Tone::Bad, silent)));
    notices.extend(
        line.iter()
            .filter_map(|line| line.problem.as_deref())
            .map(|why| Notice::new(Tone::Bad, why)),
    );
    notices.extend(unread);
    page.add("", Body::Notices(notices));
    let mut facts = vec![
        ("Address", Cell::code(host.address())),
        ("Role", Cell::new(if member.is_some() || line.is_some() { host.role() } else { "" })),
        ("Version", Cell::new(host.tag("portolan"))),
        ("Labels", Cell::tags(host.labels())),
    ];
    facts.extend(overview.iter().flat_map(hardware));
    page.add("", Body::Facts(facts));
    if let Some(overview) = &overview {
        add_containers(&mut page, visit, overview);
    }
    add_services(&mut page, name, &checks, services);
    Ok(page)
}

fn hardware(HostOverview { view, used, .. }: &HostOverview) -> Vec<(&'static str, Cell)> {
    let Resources { millicpus, memory } = view.host.capacity;
    let processors = count(usize::try_from(millicpus / 1000).unwrap_or_default(), "CPU");
    let mut facts = vec![(
        "Machine",
        Cell::new(format!("{processors}, {}", bytes(memory))).note(view.host.platform.to_string()),
    )];
    for disk in used.iter().flat_map(|usage| &usage.disks) {
        let text = format!("{} % full, {} free", disk.percent(), bytes(disk.free));
        facts.push(("Disk", Cell::share(disk.percent(), 100, text).note(&disk.path)));
    }
    facts
}

fn add_containers(
    page: &mut Page,
    visit: &Visit<'_>,
    HostOverview { view, used, listing }: &HostOverview,
) {
    let name = visit.param("name");
    let stuck =
        listing.rows.iter().filter_map(|row| Some((&row.container.name, row.stuck.as_ref()?)));
    let stuck =
        stuck.map(|(name, why)| Notice::new(Tone::Warn, &format!("{name} can't move: {why}")));
    page.add("", Body::Notices(stuck.take(10).collect()));
    let (text, to) =
        if view.settings.is_drained { ("Activate", "activate") } else { ("Drain", "drain") };
    page.actions.push(Link::new(text, named(to, name)));
    if let Some(used) = used {
        // As in the list of hosts, all processors together are 100 %.
        let millicpus = used.millicpus.saturating_mul(1000) / view.host.capacity.millicpus.max(1);
        let used = Resources { millicpus, memory: used.memory };
        page.add("", visit.plots.show(format!("host {name}"), used));
    }
    let rows = listing.rows.iter().map(|row| {
        let mut cells = container::cells(row, &row.container.placed());
        cells.insert(2, Cell::link(&row.project, named("project", &row.project)));
        cells.push(Cell::default().note(row.container.instance.history.reason.as_str()));
        cells
    });
    let table = Table::new(&["Container", "State", "Project", "CPU", "Memory", "Why here"], rows)
        .of(visit, listing.count);
    let why = if view.settings.is_drained {
        "It is drained, and gets none."
    } else {
        "Projects place their containers on all hosts that fit."
    };
    let none = Body::Empty("No container of a project is here", why.into(), "");
    page.add("Containers", if listing.count == 0 { none } else { Body::Table(table) });
}

fn add_services(page: &mut Page, name: &str, checks: &[Check], services: Option<NodeServices>) {
    let mut worst = BTreeMap::<&str, Tone>::new();
    for check in checks {
        let tone = worst.entry(&check.service_id).or_default();
        *tone = check.tone().max(*tone);
    }

    let mut all: Vec<_> =
        services.and_then(|node| node.services).unwrap_or_default().into_values().collect();
    all.sort_by_key(|service| Reverse(service_tone(&worst, &service.id)));

    let title = if all.len() > ROWS_MAX {
        format!("The first {ROWS_MAX} of {} services", all.len())
    } else {
        "Services".to_owned()
    };
    let rows = all.iter().take(ROWS_MAX).map(|service| {
        let (port, tags) =
            (Cell::code(service.port.to_string()), Cell::tags(service.tags.iter().flatten()));
        vec![
            Cell::link(&service.name, named("service", &service.name)),
            health(service_tone(&worst, &service.id)),
            port,
            tags,
        ]
    });
    page.add(title, Body::Table(Table::new(&["Service", "Health", "Port", "Tags"], rows)));

    let of_host = checks.iter().filter(|check| check.service_id.is_empty());
    let rows = of_host.clone().take(ROWS_MAX).map(|check| vec![check.cell(), health(check.tone())]);
    page.add("Checks of the host", Body::Table(Table::new(&["Check", "Health"], rows)));
    add_outputs(page, of_host.map(|check| (name, check)));
}

/// The worst tone of the checks of a service and of its host, whose checks have an empty service id.
fn service_tone(worst: &BTreeMap<&str, Tone>, id: &str) -> Tone {
    worst.get(id).max(worst.get("")).copied().unwrap_or_default()
}
