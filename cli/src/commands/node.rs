//! `oprc node`: drains a host, takes it back, or removes it from the cluster.

use reqwest::Method;
use serde::Deserialize;

use crate::args::{Format, NodeAction, NodeArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

#[derive(Deserialize)]
struct NodeState {
    changed: bool,
}

pub(crate) async fn run(args: NodeArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let (action, result, earlier_state) = match args.action {
        NodeAction::Drain => (
            "drain",
            "its partitions move to other hosts; `oprc status` shows how many it still holds",
            "it is draining already",
        ),
        NodeAction::Undrain => (
            "undrain",
            "it receives partitions again",
            "it is not draining",
        ),
        NodeAction::Remove => (
            "remove",
            "removed from the cluster; its data directory cannot join again",
            "it has left the cluster before",
        ),
    };
    let path = ["cluster", "nodes", &args.node, action];
    let response = client.send(client.request(Method::POST, &path)).await?;
    if args.client.output == Format::Json {
        return output::json_text(&response.body);
    }
    let NodeState { changed } = client.parse(&response.body)?;
    let node = &args.node;
    if changed {
        output::line(&format!("{node}: {result}"))
    } else {
        output::line(&format!("{node}: nothing has changed; {earlier_state}"))
    }
}
