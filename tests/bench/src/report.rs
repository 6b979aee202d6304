//! The results of a run, as a table or as JSON.

use comfy_table::{Table, presets};
use hdrhistogram::Histogram;
use serde_json::{Value, json};

use crate::measure::Measurement;

/// The results as a table.
pub(super) fn table(results: &[Measurement]) -> String {
    let header = [
        "clients",
        "requests/s",
        "p50",
        "p99",
        "p99.9",
        "processor/request",
    ];
    let rows = results.iter().map(|result| {
        let latency = |quantile| time(result.total.latencies.value_at_quantile(quantile));
        let processor_ns = result
            .processor_ns
            .iter()
            .copied()
            .reduce(u64::saturating_add);
        [
            result.clients.to_string(),
            format!("{:.0}", result.total.rate()),
            latency(0.5),
            latency(0.99),
            latency(0.999),
            processor_ns.map_or_else(|| "-".to_owned(), time),
        ]
    });
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    table.add_rows(rows).trim_fmt()
}

/// The results as JSON.
pub(super) fn document(results: &[Measurement]) -> Value {
    json!({ "results": results.iter().map(figures).collect::<Vec<_>>() })
}

fn figures(result: &Measurement) -> Value {
    let total = &result.total;
    json!({
        "clients": result.clients,
        "succeeded": total.succeeded,
        "failed": total.failed,
        "seconds": total.elapsed.as_secs_f64(),
        "requests_per_s": total.rate(),
        "rounds_per_s": result.rates,
        "latency_us": (!total.latencies.is_empty()).then(|| latencies(&total.latencies)),
        "processor_ns_per_request": result.processor_ns,
        "generator_ns_per_request": result.generator_ns,
    })
}

#[allow(clippy::cast_precision_loss, reason = "a latency is far below 2^52 ns")]
fn latencies(histogram: &Histogram<u64>) -> Value {
    let us = |ns: u64| ns as f64 / 1_000.0;
    let at = |quantile| us(histogram.value_at_quantile(quantile));
    json!({ "p50": at(0.5), "p99": at(0.99), "p99_9": at(0.999), "max": us(histogram.max()) })
}

/// A latency in microseconds or milliseconds.
#[allow(clippy::cast_precision_loss, reason = "a latency is far below 2^52 ns")]
fn time(ns: u64) -> String {
    let us = ns as f64 / 1_000.0;
    if us < 1_000.0 {
        format!("{us:.0} us")
    } else {
        format!("{:.1} ms", us / 1_000.0)
    }
}

/// Fails if a request failed, because the results are not comparable then.
pub(super) fn check(results: &[Measurement]) -> Result<(), String> {
    let Some(result) = results.iter().find(|result| result.total.failed > 0) else {
        return Ok(());
    };
    let sample = &result.total;
    let first_failure = sample.first_failure.as_deref().unwrap_or_default();
    let total = sample.failed + sample.succeeded;
    Err(format!(
        "{} clients: {} of {total} requests failed; the first with {first_failure}",
        result.clients, sample.failed
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::load::Sample;
    use std::time::Duration;

    fn measurement(failed: u64) -> Measurement {
        let mut total = Sample::new().unwrap();
        total.latencies.record_n(2_000_000, 1_000).unwrap();
        total.succeeded = 1_000;
        total.failed = failed;
        total.elapsed = Duration::from_secs(2);
        Measurement {
            clients: 16,
            rates: vec![total.rate()],
            total,
            processor_ns: vec![30_000, 12_000],
            generator_ns: None,
        }
    }

    #[test]
    fn row_has_the_rate_the_latencies_and_the_time_of_all_processes() {
        let table = table(&[measurement(0)]);
        let row: Vec<_> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(row.join(" "), "16 500 2.0 ms 2.0 ms 2.0 ms 42 us");
    }

    #[test]
    fn failed_requests_make_the_run_fail() {
        assert!(check(&[measurement(0)]).is_ok());
        assert!(check(&[measurement(3)]).unwrap_err().contains("3 of 1003"));
    }

    #[test]
    fn latency_has_a_suitable_unit() {
        assert_eq!(
            (time(45_300).as_str(), time(12_340_000).as_str()),
            ("45 us", "12.3 ms")
        );
    }
}
