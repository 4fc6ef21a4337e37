//! What the loss of each host would interrupt or lose.

use fleet_types::what_if::{Effect, Forecast, Harm};

use super::table::Made;
use crate::api::Visit;
use crate::text::{count, named};
use crate::view::{Body, Cell, Notice, Page, Table, Tone};

pub(super) async fn show(visit: &Visit<'_>) -> Made {
    let forecast: Forecast = visit.overview("what-if", &[]).await?;
    let all = forecast
        .hosts
        .iter()
        .flat_map(|(host, effects)| effects.iter().map(move |effect| (host, effect)));
    let found = all.filter(|(host, effect)| visit.finds([host.as_str(), &effect.name])).collect();

    let mut page = Page::section("What if");
    if !forecast.skipped.is_empty() {
        let text = format!(
            "{} not examined. \"portolan status --what-if HOST\" examines one.",
            count(forecast.skipped.len(), "host")
        );
        page.add("", Body::Notices(vec![Notice::new(Tone::Off, &text)]));
    }

    let how =
        "This page lists what the loss of each host would interrupt or lose. So does this command:";
    let none = Body::Empty(
        "No loss of one host interrupts anything",
        how.into(),
        "portolan status --what-if",
    );
    let columns = &["If this host is lost", "Harm", "What happens", "Prevented by"];
    page.list(visit, "Host, service or host name", Table::paged(visit, columns, found, row), none);
    Ok(page)
}

fn row((host, effect): (&String, &Effect)) -> Vec<Cell> {
    let (tone, word) = match effect.harm {
        Harm::Loses => (Tone::Bad, "loss"),
        Harm::Stops => (Tone::Bad, "outage"),
        Harm::Pauses => (Tone::Warn, "pause"),
        Harm::Weakens => (Tone::Off, "fewer replicas"),
    };
    vec![
        Cell::link(host, named("host", host)),
        Cell::badge(tone, word),
        Cell::new(&effect.text),
        Cell::new(effect.remedy.as_deref().unwrap_or_default()),
    ]
}
