//! The command line.

use clap::{ArgGroup, Args, Parser, ValueEnum};
use reqwest::Url;
use serde_json::Value;

use crate::call_template::{CallTemplate, RequestTemplate, fill};
use crate::processor_time;

/// Each client has a connection of its own.
const CLIENTS_MAX: i64 = 4_096;
const OBJECTS_MAX: i64 = 1_000_000;
const ROUNDS_MAX: i64 = 1_000;
const SECONDS_MAX: f64 = 3_600.0;
const ZIPF_MAX: f64 = 10.0;

/// Measure the rate and the latency of calls on a running server
#[derive(Parser)]
#[command(group = ArgGroup::new("load").required(true).args(["calls", "post", "get"]))]
#[command(
    after_help = "Example:\n  oprc-bench --objects 1000 --create '{\"balance\": 500}' \
    --call 'Account/$1 transfer {\"to\": \"$2\", \"amount\": 1}'"
)]
pub(crate) struct BenchArgs {
    /// Numbers of concurrent clients; each number is measured on its own
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "1,16,64", value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX))]
    pub(crate) clients: Vec<u32>,
    /// Duration of each measurement
    #[arg(long, value_name = "N", default_value = "5", value_parser = seconds)]
    pub(crate) seconds: f64,
    /// Number of rounds into which a measurement is divided
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=ROUNDS_MAX))]
    pub(crate) rounds: u32,
    /// End each measurement after this number of requests, if that is earlier; those of the
    /// warm-up do not count
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) requests: Option<u64>,
    /// Number of objects; their numbers begin at 0
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=OBJECTS_MAX))]
    pub(crate) objects: u32,
    /// Measure this call: CLASS/ID METHOD [JSON]
    ///
    /// $1 and $2 stand for the numbers of two random objects. If the flag is repeated, each client
    /// sends the calls one after the other, with the same two objects.
    #[arg(long = "call", value_name = "CALL")]
    pub(crate) calls: Vec<CallTemplate>,
    /// Measure POST requests of this path and body: PATH [JSON]
    ///
    /// This also measures other HTTP servers. $1, $2 and a repeated flag have the same meaning as
    /// in --call.
    #[arg(long, value_name = "REQUEST", value_parser = RequestTemplate::parse)]
    post: Vec<RequestTemplate>,
    /// Measure GET requests of this path, like --post
    #[arg(long, value_name = "PATH", value_parser = RequestTemplate::parse_get)]
    get: Option<RequestTemplate>,
    /// Exponent of Zipf's law, by which --call chooses objects: 0 chooses all equally often
    #[arg(long, value_name = "N", default_value = "0", requires = "calls", value_parser = exponent)]
    pub(crate) zipf: f64,
    /// Create or replace the objects of the first --call with these fields before the measurement;
    /// $1 is the number of each
    #[arg(long, value_name = "JSON", requires = "calls", value_parser = fields)]
    pub(crate) create: Option<String>,
    /// Send and accept raw bytes instead of JSON
    #[arg(long)]
    pub(crate) raw: bool,
    /// Give each client a WebSocket to the first server, with this number of calls in flight
    ///
    /// A gateway runs 64 of them at once. Each round waits for its last replies, so slow methods
    /// need long rounds.
    #[arg(long, value_name = "N", conflicts_with_all = ["post", "get", "raw", "factor"], value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) pipeline: Option<u8>,
    /// Report the processor time that these processes and their descendants use for each request
    /// (Linux)
    #[arg(long, value_name = "PID,...", value_delimiter = ',', value_parser = pid)]
    pub(crate) pids: Vec<u32>,
    /// URL of the server, or several of one cluster with commas between them
    #[arg(long, env = "OPRC_SERVER", value_name = "URL", value_delimiter = ',', default_value = "http://127.0.0.1:8080", value_parser = server)]
    pub(crate) server: Vec<Url>,
    /// API key or JWT
    #[arg(long, env = "OPRC_KEY", value_name = "TOKEN", hide_env_values = true)]
    pub(crate) key: Option<String>,
    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) output: Format,
    #[command(flatten)]
    pub(crate) overload: OverloadArgs,
}

#[derive(Args, Clone, Copy)]
#[command(next_help_heading = "Overload")]
pub(crate) struct OverloadArgs {
    /// Take the best rate of --clients as the capacity, offer this multiple of it at a fixed rate,
    /// and then half of it; report the goodput and the time to normal latency
    #[arg(long = "overload", value_name = "FACTOR", value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) factor: Option<u8>,
    /// Duration of the overload
    #[arg(long, value_name = "N", default_value = "60", requires = "factor", value_parser = seconds)]
    pub(crate) overload_seconds: f64,
    /// Duration of the load after it
    #[arg(long, value_name = "N", default_value = "15", requires = "factor", value_parser = seconds)]
    pub(crate) recovery_seconds: f64,
    /// Time after which a client closes its connection
    #[arg(long, value_name = "SECONDS", default_value = "1", requires = "factor", value_parser = seconds)]
    pub(crate) timeout: f64,
    /// Attempts of each call
    #[arg(long, value_name = "N", default_value_t = 3, requires = "factor", value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) attempts: u8,
    /// Send every attempt, instead of throttling them as the generated clients do
    #[arg(long, requires = "factor")]
    pub(crate) eager: bool,
    /// Pause after a failed attempt
    #[arg(long, value_name = "SECONDS", default_value = "1", requires = "factor", value_parser = seconds)]
    pub(crate) retry_pause: f64,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Format {
    Table,
    Json,
}

impl BenchArgs {
    /// The requests of `--post` or `--get`.
    pub(crate) fn requests(&self) -> impl Iterator<Item = &RequestTemplate> {
        self.post.iter().chain(&self.get)
    }
}

fn server(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "http");
    url.ok_or("expected a URL that begins with http://")
}

fn pid(text: &str) -> Result<u32, &'static str> {
    let pid: Option<u32> = text.parse().ok();
    let running = pid.filter(|pid| processor_time::of(&[*pid]).is_some());
    running.ok_or("expected the id of a running process")
}

fn seconds(text: &str) -> Result<f64, String> {
    let seconds: Option<f64> = text.parse().ok();
    let allowed = seconds.filter(|seconds| *seconds > 0.0 && *seconds <= SECONDS_MAX);
    allowed.ok_or_else(|| format!("expected a number above 0, up to {SECONDS_MAX}"))
}

fn exponent(text: &str) -> Result<f64, String> {
    let exponent: Option<f64> = text.parse().ok();
    let allowed = exponent.filter(|exponent| (0.0..=ZIPF_MAX).contains(exponent));
    allowed.ok_or_else(|| format!("expected a number from 0 to {ZIPF_MAX}"))
}

fn fields(text: &str) -> Result<String, String> {
    let example = serde_json::from_str(&fill(text, [1, 1]))
        .ok()
        .filter(Value::is_object);
    let fields = example.map(|_| text.to_owned());
    fields.ok_or_else(|| "expected a JSON object, such as {\"balance\": 10}".to_owned())
}
