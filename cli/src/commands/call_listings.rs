//! `oprc calls`: lists the calls in an inbox or a mailbox, or the stored outcomes of an object.

use oprc_types::wire::CallListing;
use reqwest::Method;
use serde::Deserialize;

use super::pagination;
use super::relative_time::age;
use crate::args::{CallsArgs, CallsListing, Format};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

#[derive(Debug, Deserialize)]
struct Call {
    invocation: String,
    object: Option<String>,
    method: Option<String>,
    caller: Option<String>,
    sender: Option<Sender>,
    job: Option<String>,
    state: String,
    code: Option<String>,
    since_ms: Option<u64>,
}

#[derive(Debug, Deserialize)]
struct Sender {
    class: String,
    object: Option<String>,
}

pub(crate) async fn run(args: CallsArgs) -> Result<(), Failure> {
    if args.purge {
        return purge(&args).await;
    }
    let listing = match args.listing {
        CallsListing::Inbox => CallListing::Inbox,
        CallsListing::Mailbox => CallListing::Mailbox,
        CallsListing::Outcomes => CallListing::Outcomes,
    };
    let class = args.address.class.as_str();
    let name = listing.as_str();
    let path = match &args.address.object {
        Some(object) => vec!["classes", class, "objects", object.as_str(), name],
        None if listing == CallListing::Inbox => vec!["classes", class, name],
        None => {
            return Err(Failure::Usage(format!(
                "the listing {name} needs an object: {class}/ID"
            )));
        }
    };
    pagination::show(
        &Client::new(&args.client)?,
        args.client.output,
        &path,
        "calls",
        table,
    )
    .await
}

async fn purge(args: &CallsArgs) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Purged {
        count: u64,
    }
    if args.listing != CallsListing::Inbox || args.address.object.is_some() {
        let usage = "only the inbox of a whole class can be purged";
        return Err(Failure::Usage(usage.to_owned()));
    }
    let client = Client::new(&args.client)?;
    let path = ["classes", args.address.class.as_str(), "inbox", "purge"];
    let response = client.send(client.request(Method::POST, &path)).await?;
    if args.client.output == Format::Json {
        return output::json_text(&response.body);
    }
    let Purged { count } = client.parse(&response.body)?;
    output::line(&format!("deleted messages and calls: {count}"))
}

fn table(calls: Vec<Call>) -> String {
    let row = |call: Call| {
        let sender = call.sender.map(|Sender { class, object }| match object {
            Some(object) => format!("{class}/{object}"),
            None => class,
        });
        let state = match (call.code, call.job) {
            (Some(code), _) => format!("{} ({code})", call.state),
            (None, Some(job)) => format!("see `oprc {job}s ls`"),
            (None, None) => call.state,
        };
        let columns = [
            Some(call.invocation),
            call.object,
            call.method,
            sender.or(call.caller),
            Some(state),
            call.since_ms.map(age),
        ];
        columns.map(|text| text.unwrap_or_else(|| "-".to_owned()))
    };
    output::table(
        ["invocation", "object", "method", "from", "state", "age"],
        calls.into_iter().map(row),
    )
}
