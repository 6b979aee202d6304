//! One measurement: the server and the systems that it is compared with take turns for several rounds.

use std::time::Duration;

use super::load::{Clients, Sample, Target};
use super::pgbench::Pgbench;
use super::processor_time;
use crate::args::BenchArgs;
use crate::failure::Failure;

/// Duration of the warm-up before the first round, as a part of the measurement.
const WARM_UP: f64 = 0.06;
/// The name of the bare handler among the systems.
pub(super) const BARE: &str = "bare";

/// The rounds of a measurement, and their limits for each system.
pub(super) struct Plan {
    warm_up: Duration,
    rounds: u32,
    round: Duration,
    round_requests: u64,
}

impl Plan {
    /// Divides the time and the requests of a measurement by the number of rounds.
    pub(super) fn new(args: &BenchArgs) -> Self {
        let time = Duration::from_secs_f64(args.seconds);
        let round = time / args.rounds;
        // Peers that run JavaScript are slow until they have compiled it.
        let warm_up = if args.peers.is_empty() {
            time.mul_f64(WARM_UP)
        } else {
            round
        };
        let requests = args.requests;
        Self {
            warm_up,
            rounds: args.rounds,
            round,
            round_requests: requests.map_or(u64::MAX, |all| all.div_ceil(args.rounds.into())),
        }
    }
}

/// A measured system.
pub(super) struct System {
    pub(super) name: &'static str,
    pub(super) load: Load,
    /// The processes whose processor time is reported.
    pub(super) pids: Vec<u32>,
}

/// What a system has to do.
pub(super) enum Load {
    Http(Target),
    Sql(Pgbench),
}

/// The results of one system.
pub(super) struct Series {
    pub(super) name: &'static str,
    /// All rounds together.
    pub(super) total: Sample,
    /// Successful requests per second in each round.
    pub(super) rates: Vec<f64>,
    /// Processor time of all rounds, if it is known.
    pub(super) processor_time: Option<Duration>,
}

impl Series {
    /// The lowest, the median and the highest rate of the rounds.
    pub(super) fn spread(&self) -> [f64; 3] {
        let mut rates = self.rates.clone();
        rates.sort_by(f64::total_cmp);
        let last = rates.len() - 1;
        let median = f64::midpoint(rates[last / 2], rates[last.div_ceil(2)]);
        [rates[0], median, rates[last]]
    }

    /// Processor time for each successful request, in nanoseconds.
    pub(super) fn processor_ns(&self) -> Option<u64> {
        (self.processor_time?.as_nanos() as u64).checked_div(self.total.succeeded)
    }
}

/// The result of a measurement.
pub(super) struct Measurement {
    pub(super) workload: String,
    pub(super) clients: u32,
    pub(super) server: Series,
    /// The bare handler or the peers.
    pub(super) others: Vec<Series>,
}

impl Measurement {
    pub(super) fn bare(&self) -> Option<&Series> {
        self.others.iter().find(|other| other.name == BARE)
    }

    /// The server's rate divided by that of the bare handler.
    pub(super) fn ratio(&self) -> Option<f64> {
        let bare = self.bare()?.total.rate();
        (bare > 0.0).then(|| self.server.total.rate() / bare)
    }

    /// The server's median rate divided by that of another system.
    pub(super) fn ratio_of_medians(&self, other: &Series) -> Option<f64> {
        let [_, ours, _] = self.server.spread();
        let [_, theirs, _] = other.spread();
        (theirs > 0.0).then(|| ours / theirs)
    }
}

/// A system during a measurement.
struct Side<'a> {
    driver: Driver<'a>,
    pids: &'a [u32],
    series: Series,
}

/// What sends the load.
enum Driver<'a> {
    Http(Clients),
    Sql { pgbench: &'a Pgbench, clients: u32 },
}

impl<'a> Side<'a> {
    fn new(system: &'a System, clients: u32) -> Result<Self, Failure> {
        Ok(Self {
            driver: match &system.load {
                Load::Http(target) => Driver::Http(Clients::new(target, clients)),
                Load::Sql(pgbench) => Driver::Sql { pgbench, clients },
            },
            pids: &system.pids,
            series: Series {
                name: system.name,
                total: Sample::new()?,
                rates: Vec::new(),
                processor_time: Some(Duration::ZERO),
            },
        })
    }

    async fn run(&mut self, time: Duration, requests: u64) -> Result<Sample, Failure> {
        match &mut self.driver {
            Driver::Http(clients) => clients.run(time, requests).await,
            Driver::Sql { pgbench, clients } => pgbench.run(*clients, time).await,
        }
    }

    async fn measure_round(&mut self, plan: &Plan) -> Result<(), Failure> {
        let before = processor_time::of(self.pids);
        let sample = self.run(plan.round, plan.round_requests).await?;
        let used = before.and_then(|before| processor_time::of(self.pids)?.checked_sub(before));
        let series = &mut self.series;
        series.processor_time = series.processor_time.and_then(|sum| Some(sum + used?));
        series.rates.push(sample.rate());
        series.total.add_sequential(sample);
        Ok(())
    }
}

/// Measures one workload with a number of clients.
pub(super) async fn measure(
    workload: String,
    clients: u32,
    server: &System,
    others: &[System],
    plan: &Plan,
) -> Result<Measurement, Failure> {
    let mut server = Side::new(server, clients)?;
    let others = others.iter().map(|other| Side::new(other, clients));
    let mut others = others.collect::<Result<Vec<_>, _>>()?;
    for side in others.iter_mut().chain([&mut server]) {
        side.run(plan.warm_up, plan.round_requests).await?;
    }
    for _ in 0..plan.rounds {
        for side in others.iter_mut().chain([&mut server]) {
            side.measure_round(plan).await?;
        }
    }
    Ok(Measurement {
        workload,
        clients,
        server: server.series,
        others: others.into_iter().map(|side| side.series).collect(),
    })
}
