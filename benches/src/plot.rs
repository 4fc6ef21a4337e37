//! Plots latency against load as SVG, with one panel for each open-loop row.
//!
//! Both axes are logarithmic, so that the same ratio between two systems is the same distance
//! everywhere.

use std::ops::Range;

use plotters::coord::Shift;
use plotters::prelude::{
    BLACK, ChartBuilder, Circle, Color as _, DashedLineSeries, DrawingArea, IntoDrawingArea as _,
    IntoLogRange as _, LineSeries, PathElement, RGBColor, SVGBackend, SeriesLabelPosition, WHITE,
};

use crate::figures::{spread, trimmed};
use crate::load::Sample;
use crate::run::Turn;
use crate::steps::Step;

/// Width of the picture, in pixels.
const WIDTH: u32 = 760;
/// Height of one panel with its title and axis, in pixels.
const PANEL_HEIGHT: u32 = 360;
/// Colors of the systems, in the order of the table.
const COLORS: [RGBColor; 5] = [
    RGBColor(0x09, 0x69, 0xda),
    RGBColor(0xcf, 0x22, 0x2e),
    RGBColor(0x1a, 0x7f, 0x37),
    RGBColor(0x82, 0x50, 0xdf),
    RGBColor(0x9a, 0x67, 0x00),
];
/// Most labels on an axis. With fewer than ten, plotters labels only the powers of ten.
const LABELS_MAX: usize = 9;

/// The curves of one open-loop row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Panel {
    title: String,
    /// One for each system that supports the row.
    series: Vec<Series>,
}

/// The curves of one system.
#[derive(Clone, Debug, PartialEq)]
struct Series {
    name: &'static str,
    /// An index into [`COLORS`].
    color: usize,
    /// Sorted by rate.
    points: Vec<Point>,
}

/// The medians of all runs at one load.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Point {
    /// Requests that were due a second.
    rate: f64,
    /// Median latency in milliseconds.
    p50: f64,
    /// 99th percentile in milliseconds.
    p99: f64,
}

/// Groups the results of the open-loop rows into one panel for each row and data size.
pub(crate) fn panels(steps: &[Step], results: &[(&'static str, Vec<Turn>)]) -> Vec<Panel> {
    let mut panels: Vec<Panel> = Vec::new();
    for (at, step) in steps.iter().enumerate().filter(|(_, step)| step.share.is_some()) {
        let title = step.curve();
        if !panels.iter().any(|panel| panel.title == title) {
            let empty = |(color, (name, _)): (usize, &(&'static str, _))| Series {
                name,
                color,
                points: Vec::new(),
            };
            let series = results.iter().enumerate().map(empty).collect();
            panels.push(Panel { title: title.clone(), series });
        }
        let panel =
            panels.iter_mut().find(|panel| panel.title == title).expect("it was just added");
        for (series, (_, turns)) in panel.series.iter_mut().zip(results) {
            series.points.extend(point(turns, at));
        }
    }
    for panel in &mut panels {
        panel.series.retain(|series| !series.points.is_empty());
        for series in &mut panel.series {
            series.points.sort_by(|a, b| a.rate.total_cmp(&b.rate));
        }
    }
    panels.retain(|panel| !panel.series.is_empty());
    panels
}

fn point(turns: &[Turn], at: usize) -> Option<Point> {
    let median = |pick: fn(&Sample) -> f64| {
        let samples = turns.iter().filter_map(|turn| turn.samples[at].as_ref());
        spread(samples.filter(|one| one.is_valid()).map(pick)).map(|spread| spread.median)
    };
    Some(Point {
        rate: median(|one| one.due)?,
        p50: median(|one| one.p50)?,
        p99: median(|one| one.p99)?,
    })
}

/// Draws the panels below each other and returns the SVG document.
pub(crate) fn svg(panels: &[Panel]) -> anyhow::Result<String> {
    let rows = panels.len().max(1);
    let size = (WIDTH, PANEL_HEIGHT * u32::try_from(rows)?);
    let mut out = String::new();
    {
        let picture = SVGBackend::with_string(&mut out, size).into_drawing_area();
        picture.fill(&WHITE)?;
        for (area, panel) in picture.split_evenly((rows, 1)).iter().zip(panels) {
            draw(area, panel)?;
        }
        picture.present()?;
    }
    Ok(out)
}

/// Draws one panel: a solid line for each system's p50, and a dashed one for its p99.
fn draw(area: &DrawingArea<SVGBackend<'_>, Shift>, panel: &Panel) -> anyhow::Result<()> {
    let points = || panel.series.iter().flat_map(|series| &series.points);
    let rates = axis_range(points().map(|point| point.rate));
    let latencies = axis_range(points().flat_map(|point| [point.p50, point.p99]));
    let mut chart = ChartBuilder::on(area)
        .caption(&panel.title, ("sans-serif", 18))
        .margin(16)
        .margin_right(32)
        .x_label_area_size(40)
        .y_label_area_size(60)
        .build_cartesian_2d(rates.log_scale(), latencies.log_scale())?;
    chart
        .configure_mesh()
        .x_desc("requests due a second")
        .y_desc("latency in ms (solid: p50, dashed: p99)")
        .x_labels(LABELS_MAX)
        .y_labels(LABELS_MAX)
        .x_label_formatter(&|value| trimmed(*value))
        .y_label_formatter(&|value| trimmed(*value))
        .draw()?;
    for series in &panel.series {
        let style = COLORS[series.color % COLORS.len()].filled().stroke_width(2);
        let p50 = series.points.iter().map(|point| (point.rate, point.p50));
        let p99 = series.points.iter().map(|point| (point.rate, point.p99));
        chart
            .draw_series(LineSeries::new(p50, style).point_size(3))?
            .label(series.name)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style));
        chart.draw_series(DashedLineSeries::new(p99.clone(), 6, 4, style))?;
        chart.draw_series(p99.map(|point| Circle::new(point, 3, style.color)))?;
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperLeft)
        .background_style(WHITE.mix(0.8))
        .border_style(BLACK)
        .draw()?;
    Ok(())
}

/// A range around the positive values that includes a power of ten at each end, so that the axis
/// has at least two labels.
fn axis_range(values: impl Iterator<Item = f64>) -> Range<f64> {
    let exponents = spread(values.filter(|value| *value > 0.0).map(f64::log10));
    let (low, high) = exponents.map_or((0.0, 1.0), |all| (all.min.floor(), all.max.ceil()));
    // The margin keeps rounding errors from dropping the labels at the ends.
    0.99 * 10_f64.powf(low)..1.01 * 10_f64.powf(high.max(low + 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::ROWS;
    use crate::steps::{sizes, steps};

    #[test]
    fn axis_includes_a_power_of_ten_at_each_end() {
        for (values, expected) in [
            (&[0.3, 47.0][..], ["0.099", "101"]),
            (&[10.0], ["9.9", "101"]),
            (&[0.0], ["0.99", "10.1"]),
        ] {
            let range = axis_range(values.iter().copied());
            assert_eq!([range.start, range.end].map(trimmed), expected, "{values:?}");
        }
    }

    fn turn(samples: &[(f64, f64)]) -> Turn {
        let sample = |(due, p50): &(f64, f64)| {
            let sample =
                Sample { due: *due, p50: *p50, p99: p50 * 4.0, good: 9, ..Sample::default() };
            Some(sample)
        };
        Turn { samples: samples.iter().map(sample).collect(), ..Turn::default() }
    }

    #[test]
    fn curves_are_medians_in_the_order_of_the_rates() {
        let named = |name| *ROWS.iter().find(|row| row.name == name).unwrap();
        let steps = steps(&[named("put-open")], &[0.9, 0.5], &sizes(&[9], &[10]));
        let ours = vec![
            turn(&[(900.0, 8.0), (500.0, 2.0)]),
            turn(&[(920.0, 9.0), (520.0, 3.0)]),
            turn(&[(940.0, 7.0), (540.0, 4.0)]),
        ];
        let none = Turn { samples: vec![None, None], ..Turn::default() };
        let panels = panels(&steps, &[("ours", ours), ("etcd", vec![none])]);
        let points = vec![
            Point { rate: 520.0, p50: 3.0, p99: 12.0 },
            Point { rate: 920.0, p50: 8.0, p99: 32.0 },
        ];
        let series = vec![Series { name: "ours", color: 0, points }];
        assert_eq!(panels, [Panel { title: "PUT 128 B".to_owned(), series }]);
    }

    #[test]
    fn picture_has_every_panel_and_system() {
        let points = vec![
            Point { rate: 100.0, p50: 1.0, p99: 10.0 },
            Point { rate: 1_000.0, p50: 2.0, p99: 100.0 },
        ];
        let series = |name, color| Series { name, color, points: points.clone() };
        let panel = Panel {
            title: "A & <B".to_owned(),
            series: vec![series("ours", 0), series("etcd", 2)],
        };
        let text = svg(&[panel.clone(), panel]).unwrap();
        assert!(text.starts_with("<svg width=\"760\" height=\"720\""), "{text}");
        for label in ["A &amp; &lt;B", "ours", "etcd", "1,000"] {
            assert_eq!(text.lines().filter(|line| *line == label).count(), 2, "{label}\n{text}");
        }
        assert!(svg(&[]).unwrap().ends_with("</svg>\n"));
    }
}
