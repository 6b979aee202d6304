//! Memory, descriptors, disk space and latency of a cluster over time: samples, their drift, and
//! the CSV and SVG files.

#![allow(
    clippy::cast_precision_loss,
    reason = "figures for people, far from the ends of their types"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use oprc_tests::svg_chart::{Chart, svg_in_rows};
use oprc_tests::{Cluster, Party, Resources};
use oprc_types::limits::MIB;

const COLOURS: [&str; 4] = ["#1f77b4", "#d62728", "#2ca02c", "#7f7f7f"];

/// What a curve shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Quantity {
    Memory,
    Descriptors,
    Disk,
    Latency,
}

impl Quantity {
    const ALL: [Self; 4] = [Self::Memory, Self::Descriptors, Self::Disk, Self::Latency];

    fn title(self) -> &'static str {
        match self {
            Self::Memory => "Resident memory",
            Self::Descriptors => "Open files and sockets",
            Self::Disk => "Size of the data directory",
            Self::Latency => "Latency of acknowledged writes",
        }
    }

    fn unit(self) -> &'static str {
        match self {
            Self::Memory | Self::Disk => "MiB",
            Self::Descriptors => "descriptors",
            Self::Latency => "ms",
        }
    }

    /// The highest level that may follow `level`. Databases grow and shrink in steps, and other
    /// programs change the latency.
    fn level_max(self, level: f64) -> f64 {
        match self {
            Self::Memory => level * 1.2 + 16.0,
            Self::Descriptors => level * 1.1 + 16.0,
            Self::Disk => level * 1.25 + 64.0,
            Self::Latency => level * 3.0 + 10.0,
        }
    }
}

/// The values of each curve by second. A process that does not run has no value.
#[derive(Default)]
pub(crate) struct Curves(BTreeMap<(Quantity, String), BTreeMap<u32, f64>>);

impl Curves {
    /// Adds the present values of all processes, and the latencies since the last sample, which are
    /// in ascending order.
    pub(crate) fn sample(&mut self, second: u32, cluster: &Cluster, latencies_us: &[u64]) {
        for party in cluster.parties() {
            let source = source(party);
            let pid = cluster.with_process(party, |process| process.pid());
            let Some(used) = pid.and_then(Resources::of) else {
                continue;
            };
            self.add(
                Quantity::Memory,
                &source,
                second,
                used.resident_kib as f64 / 1024.0,
            );
            self.add(Quantity::Descriptors, &source, second, used.files as f64);
            if let Party::Host(host) = party {
                self.add(
                    Quantity::Disk,
                    &source,
                    second,
                    disk_bytes(&cluster.data_dir(host)) as f64 / MIB as f64,
                );
            }
        }
        if !latencies_us.is_empty() {
            for (source, percent) in [("median", 50), ("p90", 90)] {
                self.add(
                    Quantity::Latency,
                    source,
                    second,
                    percentile(latencies_us, percent) as f64 / 1_000.0,
                );
            }
        }
    }

    fn add(&mut self, quantity: Quantity, source: &str, second: u32, value: f64) {
        self.0
            .entry((quantity, source.to_owned()))
            .or_default()
            .insert(second, value);
    }

    /// Compares the median of the last third of a curve with that of the second third; in the first
    /// one, caches fill. Prints both for the latency and for the processes that `lasted` the whole
    /// run, and returns the lines of those that drift.
    pub(crate) fn drifts(&self, lasted: &[Party]) -> Vec<String> {
        let judged: Vec<String> = lasted
            .iter()
            .copied()
            .map(source)
            .chain(["median".to_owned()])
            .collect();
        let mut drifts = Vec::new();
        for ((quantity, source), points) in self
            .0
            .iter()
            .filter(|((_, source), _)| judged.contains(source))
        {
            let values: Vec<f64> = points.values().copied().collect();
            let before = median(&values[values.len() / 3..values.len() * 2 / 3]);
            let after = median(&values[values.len() * 2 / 3..]);
            let allowed = quantity.level_max(before);
            let unit = quantity.unit();
            let line = format!(
                "{quantity:?}, {source}: {before:.1}, then {after:.1} {unit}; allowed is {allowed:.1}"
            );
            println!("{line}");
            if after > allowed {
                drifts.push(line);
            }
        }
        drifts
    }

    /// Writes `soak.csv` and `soak.svg` into a folder.
    pub(crate) fn write(&self, folder: &Path) {
        fs::create_dir_all(folder).unwrap();
        fs::write(folder.join("soak.csv"), self.csv()).unwrap();
        fs::write(folder.join("soak.svg"), self.figure()).unwrap();
    }

    fn csv(&self) -> String {
        let name = |(quantity, source): &(Quantity, String)| match quantity {
            Quantity::Descriptors => format!("{source}_descriptors"),
            _ => format!("{source}_{quantity:?}_{}", quantity.unit()),
        };
        let names: Vec<String> = self
            .0
            .keys()
            .map(|key| name(key).to_lowercase().replace(' ', ""))
            .collect();
        let mut lines = vec![format!("second,{}", names.join(","))];
        for second in self
            .0
            .values()
            .flat_map(BTreeMap::keys)
            .collect::<BTreeSet<_>>()
        {
            let cells = self
                .0
                .values()
                .map(|points| points.get(second).map(|value| format!("{value:.1}")));
            let cells: Vec<String> = cells.map(Option::unwrap_or_default).collect();
            lines.push(format!("{second},{}", cells.join(",")));
        }
        lines.join("\n") + "\n"
    }

    fn figure(&self) -> String {
        let chart = |quantity: Quantity| {
            let curves = self.0.iter().filter(|((of, _), _)| *of == quantity);
            let lines = curves.zip(COLOURS).map(|(((_, source), points), colour)| {
                let points = points
                    .iter()
                    .map(|(second, value)| (f64::from(*second), *value));
                (source.as_str(), colour, points.collect())
            });
            Chart {
                title: quantity.title(),
                unit: quantity.unit(),
                lines: lines.collect(),
            }
        };
        svg_in_rows("seconds", &Quantity::ALL.map(chart), 2)
    }
}

/// The name of a process. Hosts sort first, so each has the same colour in all charts.
fn source(party: Party) -> String {
    match party {
        Party::Host(number) => format!("Host {number}"),
        Party::Gateway(_) => "gateway".to_owned(),
        Party::Router => "router".to_owned(),
    }
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[sorted.len() / 2]
}

/// The space that the files below a folder take. Files that are deleted meanwhile do not count.
fn disk_bytes(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| {
        let about = entry.metadata().ok()?;
        Some(if about.is_dir() {
            disk_bytes(&entry.path())
        } else {
            about.blocks() * 512
        })
    };
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(size)
        .sum()
}

#[test]
fn leak_is_drift_and_a_filled_cache_is_not() {
    let drifts = |party, mib: fn(u32) -> u32| {
        let mut curves = Curves::default();
        (0..240).for_each(|second| {
            curves.add(Quantity::Memory, &source(party), second, mib(second).into());
        });
        curves.drifts(&[Party::Host(0)]).len()
    };
    assert_eq!(drifts(Party::Host(0), |second| 100 + second), 1);
    assert_eq!(
        drifts(Party::Host(1), |second| 100 + second),
        0,
        "this host was restarted"
    );
    assert_eq!(drifts(Party::Host(0), |second| 100 + 4 * second.min(80)), 0);
    assert_eq!(
        drifts(Party::Host(0), |second| if second > 220 {
            900
        } else {
            100
        }),
        0,
        "a short peak"
    );
    assert_eq!(
        drifts(Party::Host(0), |second| if second < 160 {
            100
        } else {
            136
        }),
        0,
        "at the limit"
    );
    assert_eq!(
        drifts(Party::Host(0), |second| if second < 160 {
            100
        } else {
            137
        }),
        1
    );
}

/// A percentile of sorted times; 0 if there are none.
fn percentile(sorted_us: &[u64], percent: usize) -> u64 {
    let at = sorted_us.len() * percent / 100;
    let time = sorted_us.get(at).or(sorted_us.last());
    time.copied().unwrap_or(0)
}
