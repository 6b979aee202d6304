//! `oprc bench`.

use std::fmt;
use std::num::ParseIntError;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use oprc_types::id::ClassName;
use reqwest::Url;
use serde_json::Value;

use super::client::{ClientArgs, server_url};
use crate::call_template::{CallTemplate, RequestTemplate, fill};

/// Each client has a connection of its own.
const CLIENTS_MAX: i64 = 4_096;
const OBJECTS: u32 = 100;
const ACCOUNTS: u32 = 100_000;
const OBJECTS_MAX: i64 = 1_000_000;
const PAYLOAD_BYTES_MAX: i64 = 1_000_000;
const ROUNDS_MAX: i64 = 1_000;
const SECONDS_MAX: f64 = 3_600.0;
const ZIPF_MAX: f64 = 10.0;

/// `oprc bench`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  oprc bench --guests target/guests\n  \
    oprc bench increment --guests target/guests --compare etcd=http://127.0.0.1:2379\n  oprc bench --objects 1000 --create '{\"balance\": 500}' \
    --call 'Account/$1 transfer {\"to\": \"$2\", \"amount\": 1}'")]
pub(crate) struct BenchArgs {
    /// Workloads to measure [default: all; with --compare, those of the peers]
    #[arg(value_name = "WORKLOAD")]
    pub(crate) workloads: Vec<Workload>,
    /// Numbers of concurrent clients; each number is measured on its own
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "1,16,64", value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX))]
    pub(crate) clients: Vec<u32>,
    /// Duration of each measurement; the bare handler and each peer are measured for the same time
    #[arg(long, value_name = "N", default_value = "5", value_parser = seconds)]
    pub(crate) seconds: f64,
    /// Number of rounds into which a measurement is divided; the systems take turns in each
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=ROUNDS_MAX))]
    pub(crate) rounds: u32,
    /// End each measurement after this number of requests, if that is earlier
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) requests: Option<u64>,
    /// Number of objects [default: 100; 100000 accounts for transfers]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=OBJECTS_MAX))]
    objects: Option<u32>,
    /// Size of the body that `echo` sends
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(0..=PAYLOAD_BYTES_MAX))]
    pub(crate) payload_bytes: u32,
    /// Deploy echo.wasm, counter.wasm and account.wasm from this directory first
    #[arg(long, value_name = "DIR")]
    pub(crate) guests: Option<PathBuf>,
    /// Class with the function `echo`
    #[arg(long, value_name = "CLASS", default_value = "BenchEcho")]
    pub(crate) echo_class: ClassName,
    /// Class with the methods `increment` and `value`
    #[arg(long, value_name = "CLASS", default_value = "BenchCounter")]
    pub(crate) counter_class: ClassName,
    /// Class with the atomic method `transfer`
    #[arg(long, value_name = "CLASS", default_value = "BenchAccount")]
    pub(crate) account_class: ClassName,
    /// Measure this call instead of a workload: CLASS/ID METHOD [JSON]
    ///
    /// $1 and $2 stand for the numbers of two random objects. If the flag is repeated, each client sends the calls one
    /// after the other, with the same two objects.
    #[arg(long = "call", value_name = "CALL", conflicts_with = "workloads")]
    pub(crate) calls: Vec<CallTemplate>,
    /// Measure POST requests of this path and body instead of a workload: PATH [JSON]
    ///
    /// This also measures other HTTP servers. $1 and $2 have the same meaning as in --call.
    #[arg(long, value_name = "REQUEST", conflicts_with_all = ["workloads", "calls"], value_parser = RequestTemplate::parse)]
    post: Option<RequestTemplate>,
    /// Measure GET requests of this path instead of a workload, like --post
    #[arg(long, value_name = "PATH", conflicts_with_all = ["workloads", "calls", "post"], value_parser = RequestTemplate::parse_get)]
    get: Option<RequestTemplate>,
    /// Exponent of Zipf's law, by which --call chooses objects: 0 chooses all equally often
    #[arg(long, value_name = "N", default_value = "0", requires = "calls", value_parser = exponent)]
    pub(crate) zipf: f64,
    /// Create the objects of the first --call with these fields before the measurement; $1 is the number of each
    #[arg(long, value_name = "JSON", requires = "calls", value_parser = fields)]
    pub(crate) create: Option<String>,
    /// Measure a running peer instead of the bare handler: etcd=URL, workerd=URL, restate=URL or postgres=CONNINFO; can be repeated
    ///
    /// The first three have the workloads `increment` and `hot`. `postgres` has the transfers; it needs pgbench, which runs for
    /// whole seconds and ignores --requests. The measurement overwrites data of the peer. docs/benchmarks.md says how to start each.
    #[arg(long = "compare", value_name = "PEER=ADDRESS", conflicts_with_all = ["calls", "post", "get"], value_parser = peer)]
    pub(crate) peers: Vec<Peer>,
    /// Report the processor time that these processes and their descendants use for each request (Linux)
    ///
    /// The first --pids names the processes of the server. Further ones name those of the peers, in the order of --compare.
    #[arg(long, value_name = "PID,...", value_parser = pids)]
    pub(crate) pids: Vec<Pids>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl BenchArgs {
    /// The request of `--post` or `--get`.
    pub(crate) fn request(&self) -> Option<&RequestTemplate> {
        self.post.as_ref().or(self.get.as_ref())
    }

    /// The processes of the server (0) or of a peer (from 1); none if `--pids` does not name them.
    pub(crate) fn pids_of(&self, system: usize) -> Vec<u32> {
        let pids = self.pids.get(system);
        pids.map(|pids| pids.0.clone()).unwrap_or_default()
    }

    /// Number of objects of all measurements except for transfers.
    pub(crate) fn object_count(&self) -> u32 {
        self.objects.unwrap_or(OBJECTS)
    }

    /// Number of accounts that money is transferred between.
    pub(crate) fn account_count(&self) -> u32 {
        self.objects.unwrap_or(ACCOUNTS)
    }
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

/// The processes of one measured system.
#[derive(Debug, Clone)]
pub(crate) struct Pids(Vec<u32>);

fn pids(text: &str) -> Result<Pids, ParseIntError> {
    let pids: Result<_, _> = text.split(',').map(str::parse).collect();
    pids.map(Pids)
}

/// Another system that the server is compared with.
#[derive(Debug, Clone)]
pub(crate) enum Peer {
    Etcd(Url),
    Workerd(Url),
    Restate(Url),
    /// With a connection string of libpq.
    Postgres(String),
}

impl Peer {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Etcd(_) => "etcd",
            Self::Workerd(_) => "workerd",
            Self::Restate(_) => "restate",
            Self::Postgres(_) => "postgres",
        }
    }

    /// Whether the peer has an equivalent of the workload.
    pub(crate) fn has(&self, kind: Workload) -> bool {
        match self {
            Self::Postgres(_) => matches!(kind, Workload::Transfer | Workload::TransferZipf),
            _ => matches!(kind, Workload::Increment | Workload::Hot),
        }
    }
}

fn peer(text: &str) -> Result<Peer, String> {
    match text.split_once('=') {
        Some(("etcd", url)) => server_url(url).map(Peer::Etcd),
        Some(("workerd", url)) => server_url(url).map(Peer::Workerd),
        Some(("restate", url)) => server_url(url).map(Peer::Restate),
        Some(("postgres", connection)) => Ok(Peer::Postgres(connection.to_owned())),
        _ => Err("expected etcd=URL, workerd=URL, restate=URL or postgres=CONNINFO".to_owned()),
    }
}

/// What `oprc bench` measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// A function that returns its input: the cost of a call
    Echo,
    /// A read-only method: the cost of a call with an object
    Read,
    /// A method that increments a field: the cost of a commit
    Increment,
    /// The same with one object for all clients: the throughput of one object
    Hot,
    /// An atomic method that changes two accounts: the cost of a transaction
    Transfer,
    /// The same with accounts chosen by Zipf's law with exponent 1.5: the cost of conflicts
    TransferZipf,
}

impl Workload {
    pub(crate) const ALL: [Self; 6] = [
        Self::Echo,
        Self::Read,
        Self::Increment,
        Self::Hot,
        Self::Transfer,
        Self::TransferZipf,
    ];
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Echo => "echo",
            Self::Read => "read",
            Self::Increment => "increment",
            Self::Hot => "hot",
            Self::Transfer => "transfer",
            Self::TransferZipf => "transfer-zipf",
        })
    }
}
