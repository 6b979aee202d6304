//! The results of a run, as a table or as JSON.

use hdrhistogram::Histogram;
use reqwest::Url;
use serde_json::{Value, json};

use crate::bench::load::Sample;
use crate::bench::measure::{BARE, Measurement, Series};
use crate::failure::Failure;
use crate::output;

/// The results as a table.
pub(super) fn table(results: &[Measurement]) -> String {
    let header = [
        "workload",
        "clients",
        "requests/s",
        "p50",
        "p99",
        "p99.9",
        "bare/s",
        "bare p50",
        "ratio",
    ];
    let rows = results.iter().map(|measurement| {
        let latency =
            |sample: &Sample, quantile| time(sample.latencies.value_at_quantile(quantile));
        let server = &measurement.server.total;
        let bare = measurement.bare().map(|bare| &bare.total);
        [
            measurement.workload.clone(),
            measurement.clients.to_string(),
            format!("{:.0}", server.rate()),
            latency(server, 0.5),
            latency(server, 0.99),
            latency(server, 0.999),
            bare.map_or_else(missing, |bare| format!("{:.0}", bare.rate())),
            bare.map_or_else(missing, |bare| latency(bare, 0.5)),
            measurement
                .ratio()
                .map_or_else(missing, |ratio| format!("{:.1}%", ratio * 100.0)),
        ]
    });
    output::table(header, rows)
}

/// The results as a table with a row for each system. The ratio is the server's median divided by that of the row.
pub(super) fn comparison_table(results: &[Measurement]) -> String {
    let header = [
        "workload",
        "clients",
        "system",
        "median/s",
        "lowest to highest",
        "processor/request",
        "oprc/system",
    ];
    let rows = systems(results).map(|(measurement, series)| {
        let [lowest, median, highest] = series.spread();
        let ratio = measurement.ratio_of_medians(series);
        [
            measurement.workload.clone(),
            measurement.clients.to_string(),
            series.name.to_owned(),
            format!("{median:.0}"),
            format!("{lowest:.0} to {highest:.0}"),
            series.processor_ns().map_or_else(missing, time),
            ratio.map_or_else(missing, |ratio| format!("{ratio:.2}")),
        ]
    });
    output::table(header, rows)
}

/// The results of each system in each measurement, the server first.
fn systems(results: &[Measurement]) -> impl Iterator<Item = (&Measurement, &Series)> {
    results.iter().flat_map(|result| {
        let all = std::iter::once(&result.server).chain(&result.others);
        all.map(move |series| (result, series))
    })
}

fn missing() -> String {
    "-".to_owned()
}

/// The results as JSON.
pub(super) fn document(server: &Url, results: &[Measurement]) -> Value {
    let results: Vec<_> = results
        .iter()
        .map(|measurement| {
            let peers = measurement.others.iter().filter(|other| other.name != BARE);
            let peers = peers.map(|peer| {
                let mut figures = figures(peer);
                figures["ratio"] = json!(measurement.ratio_of_medians(peer));
                figures
            });
            json!({
                "workload": measurement.workload,
                "clients": measurement.clients,
                "ours": figures(&measurement.server),
                "bare": measurement.bare().map(figures),
                "ratio": measurement.ratio(),
                "peers": peers.collect::<Vec<_>>(),
            })
        })
        .collect();
    json!({ "server": server.as_str(), "results": results })
}

fn figures(series: &Series) -> Value {
    let total = &series.total;
    let [lowest, median, highest] = series.spread();
    json!({
        "system": series.name,
        "succeeded": total.succeeded,
        "failed": total.failed,
        "seconds": total.elapsed.as_secs_f64(),
        "requests_per_s": total.rate(),
        "rounds_per_s": { "each": series.rates, "lowest": lowest, "median": median, "highest": highest },
        "latency_us": (!total.latencies.is_empty()).then(|| latencies(&total.latencies)),
        "processor_ns_per_request": series.processor_ns(),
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
pub(super) fn check(results: &[Measurement]) -> Result<(), Failure> {
    let Some((result, series)) = systems(results).find(|(_, series)| series.total.failed > 0)
    else {
        return Ok(());
    };
    let sample = &series.total;
    let first_failure = sample.first_failure.as_deref().unwrap_or_default();
    let total = sample.failed + sample.succeeded;
    Err(Failure::Bench(format!(
        "{}, {} clients: {} of {total} requests to {} failed; the first with {first_failure}",
        result.workload, result.clients, sample.failed, series.name
    )))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::time::Duration;

    fn series(name: &'static str, succeeded: u64, failed: u64) -> Series {
        let mut sample = Sample::new().unwrap();
        sample.latencies.record_n(2_000_000, succeeded).unwrap();
        sample.succeeded = succeeded;
        sample.failed = failed;
        sample.elapsed = Duration::from_secs(2);
        Series {
            name,
            rates: vec![sample.rate()],
            total: sample,
            processor_time: None,
        }
    }

    fn measurement(failed: u64) -> Measurement {
        Measurement {
            workload: "echo".to_owned(),
            clients: 16,
            server: series("oprc", 1_000, failed),
            others: vec![series(BARE, 4_000, 0)],
        }
    }

    #[test]
    fn ratio_compares_the_rates() {
        let document = document(&"http://h:1".parse().unwrap(), &[measurement(0)]);
        let result = &document["results"][0];
        assert_eq!(
            (&result["workload"], &result["clients"]),
            (&json!("echo"), &json!(16))
        );
        assert_eq!(
            (&result["ratio"], &result["ours"]["requests_per_s"]),
            (&json!(0.25), &json!(500.0))
        );
        let row = table(&[measurement(0)]).lines().nth(1).unwrap().to_owned();
        assert_eq!(
            row.split_whitespace().collect::<Vec<_>>().join(" "),
            "echo 16 500 2.0 ms 2.0 ms 2.0 ms 2000 2.0 ms 25.0%"
        );
    }

    #[test]
    fn peer_is_compared_by_medians() {
        let mut compared = measurement(0);
        compared.server.rates = vec![900.0, 100.0, 500.0];
        compared.others = vec![Series {
            rates: vec![300.0, 9_000.0, 200.0, 10.0],
            processor_time: Some(Duration::from_secs(1)),
            ..series("etcd", 4_000, 0)
        }];
        let results = [compared];
        let table = comparison_table(&results);
        let words: Vec<_> = table
            .lines()
            .skip(1)
            .flat_map(str::split_whitespace)
            .collect();
        assert_eq!(
            words.join(" "),
            "echo 16 oprc 500 100 to 900 - 1.00 echo 16 etcd 250 10 to 9000 250 us 2.00"
        );
        let document = document(&"http://h:1".parse().unwrap(), &results);
        assert_eq!(document["results"][0]["peers"][0]["ratio"], 2.0);
    }

    #[test]
    fn server_is_measured_alone() {
        let alone = Measurement {
            others: Vec::new(),
            ..measurement(0)
        };
        assert!(table(&[alone]).ends_with('-'));
        let document = document(
            &"http://h:1".parse().unwrap(),
            &[Measurement {
                others: Vec::new(),
                ..measurement(0)
            }],
        );
        assert_eq!(document["results"][0]["ratio"], Value::Null);
    }

    #[test]
    fn failed_requests_make_the_run_fail() {
        assert!(check(&[measurement(0)]).is_ok());
        assert!(
            check(&[measurement(3)])
                .unwrap_err()
                .to_string()
                .contains("3 of 1003")
        );
    }

    #[test]
    fn latency_has_a_suitable_unit() {
        assert_eq!(
            (time(45_300).as_str(), time(12_340_000).as_str()),
            ("45 us", "12.3 ms")
        );
    }
}
