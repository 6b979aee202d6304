//! `oprc class rollback`: deploys an earlier version of a class again, as a new version.

use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;

use super::method_table::Methods;
use crate::args::{Format, RollbackArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

/// The server's response.
#[derive(Debug, Deserialize)]
struct RolledBack {
    class: String,
    version: u64,
    /// Version of the canary that the rollback ended.
    ended_canary: Option<u64>,
    #[serde(flatten)]
    methods: Methods,
}

pub(crate) async fn run(args: RollbackArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let path = ["classes", args.class.as_str(), "rollback"];
    let request = client
        .request(Method::POST, &path)
        .json(&json!({ "to": args.to }));
    let response = client.send_deployment(request).await?;
    if args.client.output == Format::Json {
        return output::json_text(&response.body);
    }
    let RolledBack {
        class,
        version,
        ended_canary,
        methods,
    } = client.parse(&response.body)?;
    let target = args.to.map_or_else(
        || "the previous version".to_owned(),
        |to| format!("version {to}"),
    );
    let result = if response.status == StatusCode::OK {
        format!("unchanged: {class} version {version} already has the code of {target}")
    } else if let Some(ended) = ended_canary {
        format!(
            "ended the canary of {class}, version {ended}; version {version} serves all objects"
        )
    } else {
        format!("rolled {class} back to {target}, as version {version}")
    };
    output::line(&format!("{result}\n\n{}", methods.table()))
}
