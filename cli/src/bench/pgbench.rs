//! Load on a Postgres server from the program `pgbench`, so that oprc needs no client library.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::load::Sample;
use crate::failure::Failure;

/// A script for pgbench, and the database that runs it.
pub(super) struct Pgbench {
    /// A connection string of libpq.
    pub(super) connection: String,
    pub(super) script: String,
}

impl Pgbench {
    /// Repeats the script for this time, rounded up to whole seconds. The result has no latencies.
    ///
    /// # Errors
    /// pgbench is not installed, it cannot connect, or a transaction fails.
    pub(super) async fn run(&self, clients: u32, time: Duration) -> Result<Sample, Failure> {
        let failed = |source: std::io::Error| Failure::operation("running pgbench", source);
        let threads = std::thread::available_parallelism().map_err(failed)?;
        let mut child = Command::new("pgbench")
            .args(["--no-vacuum", "--protocol=prepared", "--file=-"])
            .arg(format!("--client={clients}"))
            .arg(format!("--jobs={threads}"))
            .arg(format!("--time={}", time.as_secs_f64().ceil().max(1.0)))
            .args(["--", &self.connection])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(failed)?;
        if let Some(mut stdin) = child.stdin.take() {
            // an error means that pgbench has exited, and its output says why
            let _ = stdin.write_all(self.script.as_bytes()).await;
        }
        let output = child.wait_with_output().await.map_err(failed)?;
        let report = String::from_utf8_lossy(&output.stdout);
        let Some((succeeded, elapsed)) = parse(&report).filter(|_| output.status.success()) else {
            // Each client prints the same error.
            let errors = String::from_utf8_lossy(&output.stderr);
            let reason = errors.lines().next().unwrap_or("it reported no rate");
            return Err(Failure::Bench(format!("pgbench failed: {reason}")));
        };
        Ok(Sample {
            succeeded,
            elapsed,
            ..Sample::new()?
        })
    }
}

/// The number of transactions in a report, and their time without that of connecting.
fn parse(report: &str) -> Option<(u64, Duration)> {
    let word_after = |label: &str| report.rsplit_once(label)?.1.split_whitespace().next();
    let transactions: u32 = word_after("actually processed:")?.parse().ok()?;
    let rate: f64 = word_after("tps =")?.parse().ok()?;
    let elapsed = Duration::try_from_secs_f64(f64::from(transactions) / rate).ok()?;
    Some((transactions.into(), elapsed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_gives_transactions_and_time() {
        let report = "duration: 2 s\nnumber of transactions actually processed: 9000\n\
                      number of failed transactions: 0 (0.000%)\n\
                      tps = 6000.000000 (without initial connection time)\n";
        assert_eq!(parse(report), Some((9_000, Duration::from_millis(1_500))));
        assert_eq!(
            parse("number of transactions actually processed: 0\n"),
            None
        );
    }
}
