//! Measurements over time: which of them show a leak, and their CSV and SVG files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use oprc_tests::svg_chart::{Chart, svg_in_rows};

const COLOURS: [&str; 4] = ["#1f77b4", "#d62728", "#2ca02c", "#7f7f7f"];

/// What a chart shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Quantity {
    Latency,
    Stall,
    Memory,
    Disk,
    Files,
    Threads,
}

impl Quantity {
    /// A value of the curve `name`.
    pub(super) fn of(self, name: &'static str, value: f64, growth: Growth) -> Sample {
        Sample {
            quantity: self,
            name,
            value,
            growth,
        }
    }

    fn title(self) -> &'static str {
        match self {
            Self::Latency => "Median latency of writing calls",
            Self::Stall => "Slowest call, with its retries",
            Self::Memory => "Resident memory: parts of the host, and the gateway",
            Self::Disk => "Parts of the data directory",
            Self::Files => "Open files and sockets",
            Self::Threads => "Threads",
        }
    }

    fn unit(self) -> &'static str {
        match self {
            Self::Latency => "ms",
            Self::Stall => "s",
            Self::Memory | Self::Disk => "MiB",
            Self::Files | Self::Threads => "count",
        }
    }

    /// The highest level that may follow `level`. Databases grow and shrink in steps, and other
    /// programs change the latency.
    fn level_max(self, level: f64) -> f64 {
        match self {
            Self::Latency | Self::Stall => level * 3.0 + 10.0,
            Self::Memory | Self::Files | Self::Threads => level * 1.1 + 16.0,
            Self::Disk => level * 1.25 + 64.0,
        }
    }
}

/// How a curve may grow without a leak. The level of a third of the run is its median.
#[derive(Clone, Copy)]
pub(super) enum Growth {
    /// The last third has about the level of the second one. The first is for warming up.
    LevelsOff,
    /// The level of the last third is at most this.
    UpTo(f64),
    Any,
}

pub(super) struct Sample {
    quantity: Quantity,
    name: &'static str,
    value: f64,
    growth: Growth,
}

struct Curve {
    growth: Growth,
    /// The values by second.
    points: BTreeMap<u32, f64>,
}

#[derive(Default)]
pub(super) struct Curves(BTreeMap<(Quantity, &'static str), Curve>);

impl Curves {
    pub(super) fn add(&mut self, second: u32, samples: Vec<Sample>) {
        for sample in samples {
            let entry = self.0.entry((sample.quantity, sample.name));
            let curve = entry.or_insert_with(|| Curve {
                growth: sample.growth,
                points: BTreeMap::new(),
            });
            curve.points.insert(second, sample.value);
        }
    }

    /// Prints a line with the levels of each curve, and returns those that exceed their [`Growth`].
    pub(super) fn leaks(&self) -> Vec<String> {
        let mut leaks = Vec::new();
        for ((quantity, name), curve) in &self.0 {
            let values: Vec<f64> = curve.points.values().copied().collect();
            let (earlier, last) = values.split_at(values.len() * 2 / 3);
            let second = &earlier[earlier.len() / 2..];
            let Some((before, after)) = median(second).zip(median(last)) else {
                continue;
            };
            let allowed = match curve.growth {
                Growth::LevelsOff => quantity.level_max(before),
                Growth::UpTo(limit) => limit,
                Growth::Any => continue,
            };

            let levels = format!("{before:.1}, then {after:.1}; allowed is {allowed:.1}");
            let line = format!("{quantity:?} ({}), {name}: {levels}", quantity.unit());
            println!("{line}");
            if after > allowed {
                leaks.push(line);
            }
        }
        leaks
    }

    /// Writes `soak.csv` and `soak.svg` into a folder.
    pub(super) fn write(&self, folder: &Path) {
        fs::write(folder.join("soak.csv"), self.csv()).unwrap();
        fs::write(folder.join("soak.svg"), self.figure()).unwrap();
    }

    fn csv(&self) -> String {
        let mut header = vec!["second".to_owned()];
        let mut seconds = BTreeSet::<u32>::new();
        for ((quantity, name), curve) in &self.0 {
            let column = format!("{quantity:?} {name} {}", quantity.unit());
            header.push(column.to_lowercase().replace(' ', "_"));
            seconds.extend(curve.points.keys());
        }

        let mut lines = vec![header.join(",")];
        for second in seconds {
            let mut cells = vec![second.to_string()];
            for curve in self.0.values() {
                let value = curve.points.get(&second);
                cells.push(value.map_or_else(String::new, |value| format!("{value:.1}")));
            }
            lines.push(cells.join(","));
        }
        lines.join("\n") + "\n"
    }

    fn figure(&self) -> String {
        let mut charts = BTreeMap::new();
        for (&(quantity, name), curve) in &self.0 {
            let chart = charts.entry(quantity).or_insert_with(|| Chart {
                title: quantity.title(),
                unit: quantity.unit(),
                lines: Vec::new(),
            });
            let colour = COLOURS[chart.lines.len()];
            let points = curve.points.iter();
            let points = points.map(|(&second, &value)| (f64::from(second) / 60.0, value));
            chart.lines.push((name, colour, points.collect()));
        }
        let charts: Vec<_> = charts.into_values().collect();
        svg_in_rows("minutes", &charts, 2)
    }
}

fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied()
}

mod tests {
    use super::*;

    /// Whether an hour with this memory in each minute has a leak.
    fn leaks(growth: Growth, mib: impl Fn(u32) -> u32) -> bool {
        let mut curves = Curves::default();
        for minute in 0..60 {
            let sample = Quantity::Memory.of("heap", mib(minute).into(), growth);
            curves.add(minute * 60, vec![sample]);
        }
        !curves.leaks().is_empty()
    }

    #[test]
    fn steady_growth_is_a_leak() {
        assert!(leaks(Growth::LevelsOff, |minute| 100 + 2 * minute));
    }

    #[test]
    fn warming_up_and_a_short_peak_are_no_leaks() {
        assert!(!leaks(Growth::LevelsOff, |minute| 20 * minute.min(20)));
        let peak = |minute| if minute > 55 { 900 } else { 100 };
        assert!(!leaks(Growth::LevelsOff, peak));
    }

    #[test]
    fn cache_may_grow_only_to_its_limit() {
        assert!(!leaks(Growth::UpTo(128.0), |minute| 2 * minute));
        assert!(leaks(Growth::UpTo(128.0), |minute| 3 * minute));
    }
}
