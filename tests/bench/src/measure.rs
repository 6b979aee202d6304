//! One measurement: a short warm-up, and several rounds.

use std::time::Duration;

use crate::args::BenchArgs;
use crate::load::{Clients, Sample, Target};
use crate::processor_time;

/// Duration of the warm-up before the first round, as a part of the measurement.
const WARM_UP: f64 = 0.06;

/// The result of a measurement.
pub(super) struct Measurement {
    pub(super) clients: u32,
    /// All rounds together.
    pub(super) total: Sample,
    /// Successful requests per second in each round.
    pub(super) rates: Vec<f64>,
    /// Processor time of each process of `--pids` for a successful request, in nanoseconds. Empty
    /// if one is unknown.
    pub(super) processor_ns: Vec<u64>,
}

/// Measures the requests with a number of clients.
pub(super) async fn measure(
    args: &BenchArgs,
    target: &Target,
    clients: u32,
) -> Result<Measurement, String> {
    let time = Duration::from_secs_f64(args.seconds);
    let round_requests = args
        .requests
        .unwrap_or(u64::MAX)
        .div_ceil(args.rounds.into());
    let mut load = Clients::new(target, clients);
    load.run(time.mul_f64(WARM_UP), round_requests).await?;
    let used = || args.pids.iter().map(|pid| processor_time::of(&[*pid]));
    let before: Vec<_> = used().collect();
    let mut total = Sample::new()?;
    let mut rates = Vec::new();
    for _ in 0..args.rounds {
        let sample = load.run(time / args.rounds, round_requests).await?;
        rates.push(sample.rate());
        total.add_sequential(sample);
    }
    let processor_ns = used().zip(before).map(|(after, before)| {
        (after?.checked_sub(before?)?.as_nanos() as u64).checked_div(total.succeeded)
    });
    Ok(Measurement {
        processor_ns: processor_ns.collect::<Option<_>>().unwrap_or_default(),
        clients,
        total,
        rates,
    })
}
