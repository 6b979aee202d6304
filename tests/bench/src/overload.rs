//! The measurement of `--overload`: half of the capacity, a multiple of it, and half of it again.
//!
//! The first phase shows the normal latency, the second the goodput, and the third the time until
//! the latency is normal again.

use std::fmt::{self, Display};
use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use crate::args::BenchArgs;
use crate::load::Target;
use crate::open_loop::{self, Call, Phase};

/// The resolution of the recovery time.
const STEP: Duration = Duration::from_millis(250);
/// The server has recovered at the first of this many normal steps in a row.
const NORMAL_STEPS: usize = 8;

/// The result of the measurement.
pub(super) struct Overload {
    capacity: f64,
    /// Successful calls per second during the overload.
    goodput: f64,
    /// Their median latency, with their retries.
    latency: Option<Duration>,
    /// Twice the 99th percentile of the first phase.
    normal_latency: Duration,
    /// `None` if the last phase has ended before.
    recovery: Option<Duration>,
    /// The attempts of all phases that did not succeed, by their cause.
    failures: [(&'static str, u64); 5],
}

/// Offers `factor` times the `capacity`, which is in calls per second.
#[allow(
    clippy::cast_precision_loss,
    reason = "there are fewer than 2^52 calls"
)]
pub(super) async fn measure(
    args: &BenchArgs,
    target: &Target,
    capacity: f64,
    factor: u8,
) -> Result<Overload, String> {
    if capacity <= 0.0 {
        return Err("no request succeeded, so the capacity is unknown".to_owned());
    }
    let phase = |part: f64, seconds| Phase {
        rate: capacity * part,
        duration: Duration::from_secs_f64(seconds),
    };
    let before = phase(0.5, args.seconds);
    let during = phase(factor.into(), args.overload.overload_seconds);
    let after = phase(0.5, args.overload.recovery_seconds);
    let calls = open_loop::run(target, args.overload, &[before, during, after]).await;

    let start = before.duration;
    let end = start + during.duration;
    let normal = successes(&calls, &(Duration::ZERO..start));
    let p99 = normal.get(normal.len() * 99 / 100);
    let normal_latency = *p99.ok_or("no call succeeded before the overload")? * 2;
    let served = successes(&calls, &(start..end));
    let sum = |count: fn(&Call) -> u8| calls.iter().map(count).map(u64::from).sum();
    Ok(Overload {
        capacity,
        goodput: served.len() as f64 / during.duration.as_secs_f64(),
        latency: served.get(served.len() / 2).copied(),
        normal_latency,
        recovery: recovery(&calls, end, normal_latency),
        failures: [
            ("rejected", sum(|call| call.rejected)),
            ("timed_out", sum(|call| call.timed_out)),
            ("failed", sum(|call| call.failed)),
            ("unsent", sum(|call| call.unsent)),
            ("held_back", sum(|call| call.held_back)),
        ],
    })
}

/// Returns the sorted latencies of the calls that have succeeded within `time`.
fn successes(calls: &[Call], time: &Range<Duration>) -> Vec<Duration> {
    let within = |call: &Call| {
        call.latency
            .filter(|took| time.contains(&(call.due + *took)))
    };
    let mut latencies: Vec<_> = calls.iter().filter_map(within).collect();
    latencies.sort_unstable();
    latencies
}

/// Returns the time from `end` to the recovery. A step is normal if nine in ten of the calls that
/// begin in it succeed within `normal`.
fn recovery(calls: &[Call], end: Duration, normal: Duration) -> Option<Duration> {
    let mut steps: Vec<(u64, u64)> = Vec::new();
    for call in calls {
        let Some(since) = call.due.checked_sub(end) else {
            continue;
        };
        let index = (since.as_nanos() / STEP.as_nanos()) as usize;
        steps.resize(steps.len().max(index + 1), (0, 0));
        let (all, slow) = &mut steps[index];
        *all += 1;
        *slow += u64::from(call.latency.is_none_or(|latency| latency > normal));
    }

    let are_normal = |steps: &[(u64, u64)]| steps.iter().all(|(all, slow)| slow * 10 <= *all);
    let first = steps.windows(NORMAL_STEPS).position(are_normal)?;
    Some(STEP * first as u32)
}

impl Overload {
    /// The result as JSON.
    pub(super) fn document(&self) -> Value {
        json!({
            "capacity_per_s": self.capacity,
            "goodput_per_s": self.goodput,
            "median_latency_s": self.latency.as_ref().map(Duration::as_secs_f64),
            "normal_latency_s": self.normal_latency.as_secs_f64(),
            "recovery_s": self.recovery.as_ref().map(Duration::as_secs_f64),
            "attempts": Value::from_iter(self.failures),
        })
    }
}

impl Display for Overload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time =
            |time: Option<Duration>| time.map_or("none".into(), |time| format!("{time:.2?}"));
        let percent = 100.0 * self.goodput / self.capacity;
        let failures = self
            .failures
            .map(|(cause, count)| format!("{count} {}", cause.replace('_', " ")));
        writeln!(f, "capacity        {:.0} calls/s", self.capacity)?;
        writeln!(
            f,
            "goodput         {:.0} calls/s, {percent:.0} %",
            self.goodput
        )?;
        writeln!(f, "median latency  {}", time(self.latency))?;
        writeln!(f, "normal latency  up to {:.2?}", self.normal_latency)?;
        writeln!(f, "recovery        {}", time(self.recovery))?;
        write!(f, "attempts        {}", failures.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One call in each step, which takes one step unless it is among the `failed`.
    fn calls(failed: &[u32]) -> Vec<Call> {
        let call = |step| Call {
            due: STEP * step,
            latency: (!failed.contains(&step)).then_some(STEP),
            ..Call::default()
        };
        (0..20).map(call).collect()
    }

    #[test]
    fn recovery_needs_a_row_of_normal_steps() {
        assert_eq!(recovery(&calls(&[2, 6]), STEP * 2, STEP), Some(STEP * 5));
        assert_eq!(recovery(&calls(&[6, 13]), STEP * 2, STEP), None);
        assert_eq!(recovery(&calls(&[]), STEP * 2, STEP / 2), None);
    }

    #[test]
    fn call_counts_when_it_succeeds_and_not_when_it_begins() {
        assert_eq!(
            successes(&calls(&[1]), &(Duration::ZERO..STEP * 4)).len(),
            2
        );
    }
}
