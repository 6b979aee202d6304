//! The load of the systems that `--compare` names. `scripts/bench-peers` has the code that they run.

use super::endpoint::Endpoint;
use super::measure::{Load, System};
use super::pgbench::Pgbench;
use super::workload::{self, INCREMENT, ZIPF};
use crate::args::{BenchArgs, Peer, Workload};
use crate::call_template::RequestTemplate;
use crate::failure::Failure;

/// etcd expects base64. Four copies of a number are valid base64.
const ETCD_PUT: &str = r#"{"key":"$1$1$1$1","value":"MTIzNA=="}"#;

/// The peers that have an equivalent of the workload.
pub(super) async fn systems(args: &BenchArgs, kind: Workload) -> Result<Vec<System>, Failure> {
    let mut systems = Vec::new();
    for (index, peer) in args.peers.iter().enumerate() {
        if peer.has(kind) {
            systems.push(System {
                name: peer.name(),
                load: load(args, peer, kind).await?,
                pids: args.pids_of(1 + index),
            });
        }
    }
    Ok(systems)
}

async fn load(args: &BenchArgs, peer: &Peer, kind: Workload) -> Result<Load, Failure> {
    let (url, path, body) = match peer {
        Peer::Etcd(url) => (url, "/v3/kv/put", ETCD_PUT),
        Peer::Workerd(url) => (url, "/$1", INCREMENT),
        Peer::Restate(url) => (url, "/Counter/$1/increment", INCREMENT),
        Peer::Postgres(connection) => {
            return Ok(Load::Sql(Pgbench {
                connection: connection.clone(),
                script: transfer_script(args.account_count(), kind),
            }));
        }
    };
    let path = format!("{}{path}", url.path().trim_end_matches('/'));
    let request = RequestTemplate::post(path, body.to_owned());
    let endpoint = Endpoint::at(url).await?;
    let target = workload::each_counter(args, &endpoint, kind, &request);
    Ok(Load::Http(target))
}

/// Chooses two accounts as the transfers of the server do.
fn transfer_script(accounts: u32, kind: Workload) -> String {
    let choice = if kind == Workload::TransferZipf {
        format!("random_zipfian(1, {accounts}, {ZIPF})")
    } else {
        format!("random(1, {accounts})")
    };
    format!(
        r"\set source {choice}
\set target {choice}
\if :source = :target
\set target :source % {accounts} + 1
\endif
SELECT transfer(:source, :target, 1);
"
    )
}
