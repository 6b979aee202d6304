//! `oprc partition`: splits the log that a partition shares with others.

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

pub(crate) async fn run(args: PartitionArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let PartitionAction::Split = args.action;
    let request = client.request(Method::POST, &["cluster", "split"]);
    let response = client
        .send(request.query(&[("partition", &args.partition)]))
        .await?;
    match args.client.output {
        Format::Table => {
            let BegunSplit { log, partitions } = client.parse(&response.body)?;
            output::line(&format!(
                "log {log}: {} of its {partitions} partitions move to a new log; see `oprc status`",
                partitions.div_ceil(2)
            ))
        }
        Format::Json => output::json_text(&response.body),
    }
}
