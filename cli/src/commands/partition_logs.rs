//! `oprc partition`: splits the log that a partition shares with others, or merges logs.

use std::time::Duration;

use reqwest::Method;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::args::{Format, PartitionAction, PartitionArgs};
use crate::client::Client;
use crate::commands::status::Cluster;
use crate::failure::Failure;
use crate::output;

/// Interval at which the result of a merge is requested.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longer than hosts need to cancel a merge, if the catalog has a majority.
const WAIT_MAX: Duration = Duration::from_mins(2);

/// The server's response to a split.
#[derive(Debug, Deserialize)]
struct BegunSplit {
    log: u64,
    partitions: u64,
}

/// The server's response to a merge.
#[derive(Debug, Deserialize)]
struct BegunMerge {
    logs: Vec<u64>,
    partitions: u64,
}

pub(crate) async fn run(args: PartitionArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let action = match args.action {
        PartitionAction::Split if args.partitions.len() > 1 => {
            let detail = "`oprc partition split` takes one partition, and splits its log";
            return Err(Failure::Usage(detail.to_owned()));
        }
        PartitionAction::Split => "split",
        PartitionAction::Merge => "merge",
    };
    let query: Vec<_> = args
        .partitions
        .iter()
        .map(|name| ("partition", name))
        .collect();
    let request = client.request(Method::POST, &["cluster", action]);
    let response = client.send(request.query(&query)).await?;
    let waits = matches!(args.action, PartitionAction::Merge) && !args.no_wait;
    if waits {
        let merge: BegunMerge = client.parse(&response.body)?;
        wait_for_merge(&client, &merge.logs).await?;
    }
    match (args.client.output, args.action) {
        (Format::Table, PartitionAction::Split) => {
            let BegunSplit { log, partitions } = client.parse(&response.body)?;
            output::line(&format!(
                "log {log}: {} of its {partitions} partitions move to a new log; see `oprc status`",
                partitions.div_ceil(2)
            ))
        }
        (Format::Table, PartitionAction::Merge) => {
            let BegunMerge { logs, partitions } = client.parse(&response.body)?;
            let moves = if waits { "have moved" } else { "move" };
            output::line(&format!(
                "{partitions} partitions {moves} from {} logs to a new one; see `oprc status`",
                logs.len()
            ))
        }
        (Format::Json, _) => output::json_text(&response.body),
    }
}

/// Waits until a new log has replaced `logs`. Fails if the merge is cancelled, or has no result in time.
async fn wait_for_merge(client: &Client, logs: &[u64]) -> Result<(), Failure> {
    let failed = |detail: &str| Err(Failure::operation("merging the logs", detail));
    let end = Instant::now() + WAIT_MAX;
    // The gateway's copy of the catalog may not have the merge yet.
    let mut has_begun = false;
    while Instant::now() < end {
        match client.get(&["cluster"], &[]).await {
            Ok(response) => {
                let cluster: Cluster = client.parse(&response.body)?;
                match logs.iter().find_map(|log| cluster.is_changing_log(*log)) {
                    None => return Ok(()),
                    Some(false) if has_begun => {
                        return failed(
                            "the merge was cancelled, because no majority of the hosts closed all logs in time. \
                             The partitions keep their logs. `oprc status` shows hosts that are down and replicas that have halted",
                        );
                    }
                    Some(is_merging) => has_begun = is_merging,
                }
            }
            Err(failure) if failure.is_transient() => {}
            Err(failure) => return Err(failure),
        }
        sleep(POLL_INTERVAL).await;
    }
    failed("the merge has no result yet; `oprc status` lists it until it has ended or is cancelled")
}
