//! `oprc partition`: splits the log that a partition shares with others, or merges logs.

use reqwest::Method;
use serde::Deserialize;

use crate::args::{Format, PartitionAction, PartitionArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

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
            output::line(&format!(
                "{partitions} partitions move from {} logs to a new one; see `oprc status`",
                logs.len()
            ))
        }
        (Format::Json, _) => output::json_text(&response.body),
    }
}
