//! The figures that open pages have seen. Servers keep only the latest sample, so a plot begins when its page opens.

use std::collections::{HashMap, VecDeque};

use fleet_types::Resources;
use parking_lot::Mutex;

use super::text::{bytes, processor};
use super::view::{Body, Plot};

/// The seconds between two points, and the number of points of a plot.
const STEP: u64 = 2;
const POINTS: u64 = 60;
/// Maximum number of things with a plot.
const SERIES_MAX: usize = 1024;

/// For each thing, the number of each step with its figures.
#[derive(Default)]
pub(crate) struct Plots(Mutex<HashMap<String, VecDeque<(u64, Resources)>>>);

impl Plots {
    /// Notes the present figures of a thing, and returns its plots.
    pub(crate) fn show(&self, name: String, used: Resources) -> Body {
        let (now, mut all) = (base::time::wall_seconds() / STEP, self.0.lock());
        let is_shown = |step: u64| step <= now && now - step <= POINTS;
        if all.len() >= SERIES_MAX && !all.contains_key(&name) {
            all.clear();
        }
        let series = all.entry(name).or_default();
        series.retain(|(step, _)| is_shown(*step) && *step != now);
        series.push_back((now, used));
        let plot = |name, of: fn(&Resources) -> u64, words: fn(u64) -> String, least: u64| {
            let peak = series.iter().map(|(_, used)| of(used)).max().unwrap_or_default();
            let top = peak.saturating_add(peak / 4).max(least);
            let first = series.front().map_or(now, |point| point.0);
            let point = |x: u64, value| {
                format!("{x},{}", 32 - u128::from(of(value)) * 32 / u128::from(top))
            };
            // A young plot fills its box too.
            let all = series
                .iter()
                .map(|(step, used)| point((step - first) * 120 / (now - first).max(1), used));
            let points = all.chain([point(120, &used)]).collect::<Vec<_>>().join(" ");
            Plot { name, now: words(of(&used)), peak: words(peak), points }
        };
        Body::Plots(vec![
            plot("CPU", |used| used.millicpus, processor, 100),
            plot("Memory", |used| used.memory, bytes, 1),
        ])
    }
}
