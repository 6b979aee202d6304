//! `oprc class promote`: makes the canary the current version of a class.

use reqwest::Method;
use serde::Deserialize;

use super::method_table::Methods;
use crate::args::{Format, PromoteArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

/// The server's response.
#[derive(Debug, Deserialize)]
struct Promoted {
    class: String,
    version: u64,
    #[serde(flatten)]
    methods: Methods,
}

pub(crate) async fn run(args: PromoteArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let path = ["classes", args.class.as_str(), "promote"];
    let response = client
        .send_deployment(client.request(Method::POST, &path))
        .await?;
    if args.client.output == Format::Json {
        return output::json_text(&response.body);
    }
    let Promoted {
        class,
        version,
        methods,
    } = client.parse(&response.body)?;
    output::line(&format!(
        "promoted {class} version {version} to all objects\n\n{}",
        methods.table()
    ))
}
