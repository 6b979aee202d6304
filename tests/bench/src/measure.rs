//! One measurement: a short warm-up, and several rounds.

use std::time::Duration;

use crate::args::BenchArgs;
use crate::load::{Clients, Sample, Target};
use crate::{pipeline, processor_time};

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
    /// The same for this process, which may compete with them for processors.
    pub(super) generator_ns: Option<u64>,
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
    let mut run = async |time: Duration| match args.pipeline {
        Some(_) => pipeline::run(args, target, clients, time, round_requests).await,
        None => load.run(time, round_requests).await,
    };
    run(time.mul_f64(WARM_UP)).await?;

    let servers_time = || args.pids.iter().map(|pid| processor_time::of(&[*pid]));
    let servers_before: Vec<_> = servers_time().collect();
    let own_before = processor_time::own();

    let mut total = Sample::new()?;
    let mut rates = Vec::new();
    for _ in 0..args.rounds {
        let sample = run(time / args.rounds).await?;
        rates.push(sample.rate());
        total.add_sequential(sample);
    }

    let per_request = |(after, before): (Option<Duration>, Option<Duration>)| {
        (after?.checked_sub(before?)?.as_nanos() as u64).checked_div(total.succeeded)
    };
    let generator_ns = per_request((processor_time::own(), own_before));
    let processor_ns: Option<_> = servers_time()
        .zip(servers_before)
        .map(per_request)
        .collect();
    Ok(Measurement {
        processor_ns: processor_ns.unwrap_or_default(),
        generator_ns,
        clients,
        total,
        rates,
    })
}
