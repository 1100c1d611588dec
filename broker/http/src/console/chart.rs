//! Lays out the charts of rates and depth.
#![expect(
    clippy::cast_precision_loss,
    reason = "a chart has a few hundred pixels"
)]

use std::fmt::Write;

use askama::Template;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::{Context, format};

/// The size of the SVG's coordinate system, as in `chart.html`.
const WIDTH: f64 = 1000.0;
const HEIGHT: f64 = 100.0;

/// A chart shows the shortest of these spans that holds its samples.
const SPANS_MINUTES: [u64; 9] = [1, 2, 3, 4, 6, 8, 10, 15, 20];

/// A series: its label, its CSS class and its value in a sample.
type Measure = (&'static str, &'static str, fn(&wire::Sample) -> f64);

#[derive(Debug, Template)]
#[template(path = "parts/chart.html")]
pub(super) struct Chart {
    title: &'static str,
    unit: &'static str,
    series: Vec<Series>,
    /// From the top down.
    levels: [String; 3],
    span_ms: u64,
    /// For the pointer: each sample's x coordinate, time and values, separated by spaces, and a comma after each sample.
    points: String,
}

#[derive(Debug)]
struct Series {
    label: &'static str,
    class: &'static str,
    latest: String,
    line: String,
    area: String,
}

/// The charts of a destination, or of the broker if `name` is empty. A page is useful without them, so errors leave them blank.
pub(super) async fn charts(cx: &Context, kind: &str, name: &str) -> Vec<Chart> {
    let request = wire::HistoryRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
    };
    let history = cx.admin.history(request).await.unwrap_or_default();
    let rates: [Measure; 2] = [
        ("In", "in", |sample| sample.enqueue_rate),
        ("Out", "out", |sample| sample.dequeue_rate),
    ];
    let depth: [Measure; 1] = [("Stored", "depth", |sample| sample.depth as f64)];
    let now_ms = clock::unix_ms();
    vec![
        Chart::new("Message rate", "/s", &rates, &history, now_ms),
        Chart::new("Messages", "", &depth, &history, now_ms),
    ]
}

impl Chart {
    fn new(
        title: &'static str,
        unit: &'static str,
        measures: &[Measure],
        history: &wire::HistoryResponse,
        now_ms: u64,
    ) -> Self {
        let (samples, gap_ms) = (&history.samples, history.interval_ms * 5 / 2);
        // The line reaches the right edge unless samples are overdue.
        let last_ms = samples.last().map_or(now_ms, |last| last.time_ms);
        let is_current = now_ms.saturating_sub(last_ms) <= gap_ms;
        let end_ms = if is_current { last_ms } else { now_ms };
        let age = |sample: &wire::Sample| end_ms.saturating_sub(sample.time_ms);
        let needed = samples.first().map_or(0, age);
        let mut spans = SPANS_MINUTES.into_iter().map(|minutes| minutes * 60_000);
        let span_ms = spans.find(|span| *span >= needed).unwrap_or(needed);
        let x = |sample: &wire::Sample| WIDTH * (1.0 - age(sample) as f64 / span_ms as f64);
        let mut points = String::new();
        let mut highest = 0.0_f64;
        for sample in samples {
            write!(points, "{:.0} {}", x(sample), sample.time_ms).expect("a string grows");
            for (.., value) in measures {
                highest = highest.max(value(sample));
                write!(points, " {}", format::compact(value(sample))).expect("a string grows");
            }
            points.push(',');
        }
        let top = axis_top(highest);
        let series = measures.iter().map(|&(label, class, value)| {
            let (mut line, mut area) = (String::new(), String::new());
            for run in samples.chunk_by(|a, b| b.time_ms.saturating_sub(a.time_ms) <= gap_ms) {
                let y = |sample| HEIGHT * (1.0 - value(sample) / top);
                let path = run.iter().map(|one| format!("{:.0} {:.1}", x(one), y(one)));
                let path = path.collect::<Vec<_>>().join("L");
                write!(line, "M{path}h0").expect("a string grows");
                write!(area, "M{path}V{HEIGHT}H{:.0}Z", x(&run[0])).expect("a string grows");
            }
            let latest = samples.last().filter(|_| is_current);
            Series {
                label,
                class,
                latest: latest.map_or_else(|| "–".to_owned(), |last| format::compact(value(last))),
                line,
                area,
            }
        });
        Self {
            title,
            unit,
            series: series.collect(),
            levels: [top, top / 2.0, 0.0].map(format::compact),
            span_ms,
            points,
        }
    }
}

/// The lowest round number that is at least `highest`, and whose half is an integer.
fn axis_top(highest: f64) -> f64 {
    let power = 10_f64.powf(highest.max(1.0).log10().floor());
    let steps = [1.0, 2.0, 3.0, 4.0, 6.0, 8.0, 10.0].map(|step| step * power);
    let fits = |top: &f64| *top >= highest && top % 2.0 == 0.0;
    steps.into_iter().find(fits).unwrap_or(power * 10.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_without_samples_is_a_gap_in_the_line() {
        let sample = |(seconds, depth): (u64, u64)| wire::Sample {
            time_ms: seconds * 1000,
            depth,
            ..Default::default()
        };
        let history = wire::HistoryResponse {
            samples: [(0, 0), (6, 20), (54, 35), (60, 10)].map(sample).into(),
            interval_ms: 6000,
        };
        let depth: Measure = ("", "", |sample| sample.depth as f64);
        let chart = Chart::new("", "", &[depth], &history, 61_000);
        assert_eq!(chart.levels, ["40", "20", "0"]);
        let line = &chart.series[0].line;
        assert_eq!(line, "M0 100.0L100 50.0h0M900 12.5L1000 75.0h0");
        assert_eq!(chart.series[0].latest, "10");
        let stale = Chart::new("", "", &[depth], &history, 100_000);
        assert_eq!(stale.series[0].latest, "–");
    }
}
