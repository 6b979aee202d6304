//! `oprc class ls`, `versions`, `promote` and `rollback`: which version of a class runs.

use clap::Args;
use oprc_gateway::documents::{ClassSummary, DeployResult};
use oprc_types::id::ClassName;
use reqwest::StatusCode;
use serde_json::json;

use super::method_table;
use crate::arguments::address::class_path;
use crate::client::Client;
use crate::commands::deploy::DEPLOY_TIMEOUT;
use crate::failure::Result;
use crate::terminal::message;
use crate::terminal::output::{self, short_digest};
use crate::terminal::relative_time::age;

/// `oprc class rollback`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class rollback Counter\n  oprc class rollback Counter --to 3"
)]
pub(crate) struct RollbackArgs {
    /// The class
    pub(crate) class: ClassName,
    /// Version to restore, as `oprc class versions` lists it
    ///
    /// The default is the version before the current one. While the class has a canary, the default
    /// is the current version, which ends the canary.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) to: Option<u64>,
}

pub(super) async fn list_classes(client: &Client) -> Result<()> {
    let page = client.get(&["classes"]).items(None, usize::MAX).await?;
    if page.items.is_empty() && !client.prints_json {
        message::print(
            "no class is deployed; `oprc new` creates a project, `oprc deploy` deploys a component",
        );
        return Ok(());
    }
    client.print(&page, &table(&page.items))
}

pub(super) async fn list(client: &Client, class: &ClassName) -> Result<()> {
    let request = client.get(&class_path(class, &["versions"]));
    request.list("versions", |items| table(&items)).await
}

/// A row for each version, and another one for its canary.
pub(super) fn table(classes: &[ClassSummary]) -> String {
    let mut rows = Vec::new();
    for it in classes {
        let row = |version, digest, ms| [it.class.clone(), version, short_digest(digest), age(ms)];
        rows.push(row(it.version.to_string(), &it.digest, it.deployed_at_ms));
        if let Some(canary) = &it.canary {
            let version = format!("{} (canary {}%)", canary.version, canary.share);
            rows.push(row(version, &canary.digest, canary.deployed_at_ms));
        }
    }
    output::table(["class", "version", "component", "age"], rows)
}

/// Makes the canary the current version.
pub(super) async fn promote(client: &Client, class: &ClassName) -> Result<()> {
    let request = client.post(&class_path(class, &["promote"]));
    let text = |deployed: DeployResult| {
        let version = deployed.version;
        let methods = method_table::of_deployment(&deployed);
        format!("promoted {class} version {version} to all objects\n\n{methods}")
    };
    request.timeout(DEPLOY_TIMEOUT).show(text).await
}

/// Deploys an earlier version again, as a new version.
pub(super) async fn roll_back(client: &Client, args: RollbackArgs) -> Result<()> {
    let RollbackArgs { class, to } = args;
    let request = client.post(&class_path(&class, &["rollback"]));
    let request = request.json(&json!({ "to": to })).timeout(DEPLOY_TIMEOUT);
    let response = request.send().await?;
    let target = to.map_or("the previous version".into(), |to| format!("version {to}"));
    client.show(&response, |deployed: DeployResult| {
        let version = deployed.version;
        let result = if response.status == StatusCode::OK {
            format!("unchanged: {class} version {version} already has the code of {target}")
        } else if let Some(ended) = deployed.ended_canary {
            format!(
                "ended the canary of {class}, version {ended}; version {version} serves all objects"
            )
        } else {
            format!("rolled {class} back to {target}, as version {version}")
        };
        result + "\n\n" + &method_table::of_deployment(&deployed)
    })
}
