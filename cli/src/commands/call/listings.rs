//! `oprc call inbox`, `mailbox` and `outcomes`.

use oprc_gateway::documents::{CallSenderDocument, ListedCallDocument, PurgedCount};

use crate::arguments::address::{Address, address_text};
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::terminal::output::{self, cell};
use crate::terminal::relative_time::age;

pub(super) async fn list(client: &Client, path: &[&str]) -> Result<()> {
    let header = ["invocation", "object", "method", "from", "state", "age"];
    let table = |calls: Vec<_>| output::table(header, calls.into_iter().map(row));
    client.get(path).list("calls", table).await
}

fn row(call: ListedCallDocument) -> [String; 6] {
    let sender = |it: CallSenderDocument| address_text(&it.class, it.object.as_deref());
    let state = match (call.code, call.job) {
        (Some(code), _) => format!("{} ({code})", call.state),
        (None, Some(job)) => format!("see `oprc call {job}s ls`"),
        (None, None) => call.state,
    };
    [
        call.invocation,
        cell(call.object),
        cell(call.method),
        cell(call.sender.map(sender).or(call.caller)),
        state,
        cell(call.since_ms.map(age)),
    ]
}

pub(super) async fn purge(client: &Client, address: &Address) -> Result<()> {
    if address.object.is_some() {
        let usage = "only the inbox of a whole class can be purged";
        return Err(Failure::usage(usage));
    }
    let request = client.post(&address.path(&["inbox", "purge"]));
    let text = |PurgedCount { count }| format!("deleted messages and calls: {count}");
    request.show(text).await
}
