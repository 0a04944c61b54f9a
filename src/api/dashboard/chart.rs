//! Draws a workload's CPU and memory usage as SVG.

use maud::{Markup, html};

use crate::api::backend::usage_history::UsageHistory;
use crate::api::wire::Workload;
use crate::limits::{USAGE_HISTORY_POINTS, USAGE_HISTORY_STEP_MS};
use crate::util::human;

/// The height of a plot in the units of its `viewBox`.
const HEIGHT: f64 = 200.0;
/// The maximum number of points in a sparkline.
const SPARKLINE_POINTS: usize = 30;

#[derive(Clone, Copy)]
pub enum Resource {
    /// In percent of one core.
    Cpu,
    /// In bytes.
    Memory,
}

impl Resource {
    fn name(self) -> &'static str {
        match self {
            Self::Cpu => "CPU",
            Self::Memory => "Memory",
        }
    }

    fn format(self, value: f64) -> String {
        match self {
            Self::Cpu => human::percent(value),
            Self::Memory => human::bytes(value as u64),
        }
    }

    /// Returns a round number of at least `value`. The minimum keeps the noise of an idle workload
    /// from looking like load.
    fn axis_top(self, value: f64) -> f64 {
        match self {
            Self::Cpu => {
                let steps = [5.0, 10.0, 20.0, 50.0];
                steps
                    .into_iter()
                    .find(|top| value <= *top)
                    .unwrap_or((value / 100.0).ceil() * 100.0)
            }
            Self::Memory => value.max(f64::from(1 << 20)).log2().ceil().exp2(),
        }
    }
}

/// The use of one resource by one workload.
pub struct Series {
    resource: Resource,
    points: [Option<f64>; USAGE_HISTORY_POINTS],
    current: Option<f64>,
    limit: Option<f64>,
}

impl Series {
    pub fn new(resource: Resource, workload: &Workload, history: &UsageHistory) -> Self {
        let (points, current, limit) = match resource {
            Resource::Cpu => {
                let limit = workload.cpu_limit.map(|cores| cores * 100.0);
                (history.cpu_percent(), workload.cpu_usage, limit)
            }
            Resource::Memory => {
                let bytes = [workload.memory_usage, workload.memory_limit];
                let [current, limit] = bytes.map(|bytes| bytes.map(|bytes| bytes as f64));
                (history.memory_bytes(), current, limit)
            }
        };
        Self { resource, points, current, limit }
    }

    fn current_text(&self) -> String {
        self.current.map_or("–".into(), |value| self.resource.format(value))
    }

    /// Returns the points to draw. The time span grows from 10 minutes to an hour with the history.
    fn window(&self) -> &[Option<f64>] {
        let recorded = self.points.iter().skip_while(|point| point.is_none()).count();
        let mut windows = [6, 3].into_iter().map(|fraction| USAGE_HISTORY_POINTS / fraction);
        let shown = windows.find(|shown| recorded <= *shown).unwrap_or(USAGE_HISTORY_POINTS);
        &self.points[USAGE_HISTORY_POINTS - shown..]
    }

    /// Renders a table cell with the current value and a small chart without axes.
    pub fn cell(&self) -> Markup {
        let window = self.window();
        let step = window.len().div_ceil(SPARKLINE_POINTS);
        let points: Vec<_> = window.chunks(step).map(peak).collect();
        let top = self.resource.axis_top(peak(&points).unwrap_or(0.0));
        html! {
            td.usage data-label=(self.resource.name()) {
                span { (self.current_text()) }
                @if points.iter().any(Option::is_some) {
                    svg.sparkline aria-hidden="true" { (plot(&points, top)) }
                }
            }
        }
    }

    /// Renders a chart with axes and the limit.
    pub fn chart(&self) -> Markup {
        let (resource, name) = (self.resource, self.resource.name());
        let window = self.window();
        let minutes = window.len() as u64 * USAGE_HISTORY_STEP_MS / 60_000;
        let peak = peak(&self.points);
        let top = resource.axis_top(peak.unwrap_or(0.0).max(self.limit.unwrap_or(0.0)));
        let y = |value: f64| format!("{:.1}%", 100.0 - value / top * 100.0);
        html! {
            section.card data-key=(name) {
                div.card-heading {
                    h2 { (name) " " span.value { (self.current_text()) } }
                    span.muted {
                        @if let Some(peak) = peak { "peak " (resource.format(peak)) " · " }
                        @if let Some(limit) = self.limit {
                            span.limit-key { "limit " (resource.format(limit)) }
                        } @else { "no limit" }
                    }
                }
                svg.chart role="img" aria-label={ (name) " usage in the last " (minutes) " minutes" } {
                    @for value in [0.0, top / 2.0, top] {
                        line.grid x2="100%" y1=(y(value)) y2=(y(value)) {}
                        text x="-8" y=(y(value)) dy="4" text-anchor="end" {
                            (resource.format(value).replace(".0", ""))
                        }
                    }
                    text y="100%" dy="18" { (minutes) "m ago" }
                    text x="50%" y="100%" dy="18" text-anchor="middle" { (minutes / 2) "m ago" }
                    text x="100%" y="100%" dy="18" text-anchor="end" { "now" }
                    (plot(window, top))
                    @if let Some(limit) = self.limit {
                        line.limit x2="100%" y1=(y(limit)) y2=(y(limit)) {}
                    }
                    @if peak.is_none() {
                        text x="50%" y="30%" text-anchor="middle" { "No samples yet" }
                    }
                }
            }
        }
    }
}

fn peak(points: &[Option<f64>]) -> Option<f64> {
    points.iter().flatten().copied().reduce(f64::max)
}

/// Draws `points` so that they fill the enclosing SVG element. Missing points interrupt the line.
fn plot(points: &[Option<f64>], top: f64) -> Markup {
    let (mut line, mut area, mut start) = (String::new(), String::new(), 0);
    for run in points.split(Option::is_none) {
        let coordinates: String = (start..)
            .zip(run.iter().flatten())
            .map(|(x, value)| format!("{x} {:.0} ", HEIGHT - value / top * HEIGHT))
            .collect();
        if !run.is_empty() {
            // The segment of length zero makes a single point visible as a dot.
            line += &format!("M{coordinates}h0");
            area += &format!("M{coordinates}V{HEIGHT}H{start}z");
        }
        start += run.len() + 1;
    }
    html! {
        svg viewBox={ "0 0 " (points.len() - 1) " " (HEIGHT) } preserveAspectRatio="none" {
            path.area d=(area) {}
            path.line d=(line) {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_points_interrupt_the_line() {
        let svg = plot(&[None, Some(0.0), Some(10.0), None, Some(5.0)], 10.0).into_string();
        assert!(svg.contains(r#"d="M1 200 2 0 h0M4 100 h0""#), "{svg}");
    }
}
