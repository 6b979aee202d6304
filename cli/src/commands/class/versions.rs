//! `oprc class ls`, `versions`, `prune`, `promote` and `rollback`: which version of a class runs.

use std::path::{Path, PathBuf};

use clap::Args;
use oprc_gateway::documents::{ClassSummary, DeployResult, ProjectResult};
use oprc_types::id::ClassName;
use reqwest::Method;
use serde_json::{Value, json};

use super::method_table;
use crate::arguments::address::class_path;
use crate::client::Client;
use crate::commands::deploy::{DEFAULT_MANIFEST, DEPLOY_TIMEOUT, read_manifest};
use crate::failure::{Failure, Result};
use crate::terminal::message;
use crate::terminal::output::{self, short_digest};
use crate::terminal::relative_time::age;

/// The classes that change their versions together.
#[derive(Debug, Args)]
pub(crate) struct ClassOrProject {
    /// The class [default: the classes of the manifest, all at once]
    class: Option<ClassName>,
    /// The manifest [default: oprc.toml in the current directory]
    #[arg(long, value_name = "FILE", conflicts_with = "class")]
    manifest: Option<PathBuf>,
}

impl ClassOrProject {
    fn classes(&self) -> Result<Vec<String>> {
        if let Some(class) = &self.class {
            return Ok(vec![class.to_string()]);
        }
        let default = Some(Path::new(DEFAULT_MANIFEST)).filter(|file| file.is_file());
        let unnamed = || Failure::usage("name a class, or run this in the directory of a project");
        let (_, classes) =
            read_manifest(self.manifest.as_deref().or(default).ok_or_else(unnamed)?)?;
        let names = classes.into_iter().map(|it| Some(it.name?.to_string()));
        names.collect::<Option<_>>().ok_or_else(unnamed)
    }
}

/// `oprc class rollback`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class rollback          # the last deployment of this project\n  oprc class rollback Counter\n  oprc class rollback Counter --to 3"
)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    pub(crate) of: ClassOrProject,
    /// Version to restore, as `oprc class versions` lists it
    ///
    /// The default is the version before the current one. While the class has a canary, the default
    /// is the current version, which ends the canary. Directly after a rollback there is no
    /// default, so a repeated command changes nothing.
    #[arg(long, value_name = "VERSION", requires = "class", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) to: Option<u64>,
    /// Let the earlier code drop the newer members of this field's records; can be repeated
    #[arg(long, value_name = "CLASS.FIELD")]
    pub(crate) lose_state: Vec<String>,
    /// Roll back in spite of this change, whose name a refusal has printed; can be repeated
    #[arg(long, value_name = "CHANGE")]
    pub(crate) accept: Vec<String>,
    /// Roll back even if waiting workflows would pause in the earlier code
    #[arg(long)]
    pub(crate) pause_workflows: bool,
    /// Roll back even if the earlier code would reject waiting timers or messages
    #[arg(long)]
    pub(crate) fail_messages: bool,
}

/// `oprc class promote`.
#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    #[command(flatten)]
    pub(crate) of: ClassOrProject,
    /// Promote in spite of this change, whose name a refusal has printed; can be repeated
    #[arg(long, value_name = "CHANGE")]
    pub(crate) accept: Vec<String>,
    /// Promote even if waiting workflows would pause in the code of the canary
    #[arg(long)]
    pub(crate) pause_workflows: bool,
    /// Promote even if the code of the canary would reject waiting timers or messages
    #[arg(long)]
    pub(crate) fail_messages: bool,
}

/// `oprc class prune`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class prune Counter --keep 3")]
pub(crate) struct PruneArgs {
    #[command(flatten)]
    pub(crate) of: ClassOrProject,
    /// How many of the newest versions remain; a rollback needs 2. A version whose methods or
    /// settings differ is also kept for an hour after it was replaced
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep: u32,
}

pub(super) async fn prune(client: &Client, args: PruneArgs) -> Result<()> {
    for class in args.of.classes()? {
        let request = client.request(Method::DELETE, &["classes", &class, "versions"]);
        request.query("keep", Some(args.keep)).send().await?;

        let versions = client.get(&["classes", &class, "versions"]);
        let left = versions
            .items::<ClassSummary>(None, usize::MAX)
            .await?
            .items
            .len();
        let why = if left > args.keep as usize {
            "; those with other methods or settings stay for an hour after their replacement"
        } else {
            ""
        };
        client.note(&format!("{class} has {left} of its versions left{why}"));
    }
    Ok(())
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

/// Sends `rollback` or `promote`.
async fn change(client: &Client, action: &str, body: &Value) -> Result<Vec<DeployResult>> {
    let request = client.post(&["deployments", action]).json(body);
    let result: ProjectResult = request.timeout(DEPLOY_TIMEOUT).read().await?;
    Ok(result.classes)
}

/// Adds `accept` and `fail_messages` to a request only if they are set, because the gateways of
/// earlier releases reject these members.
fn with_consent(mut body: Value, accept: Vec<String>, fail_messages: bool) -> Value {
    if !accept.is_empty() {
        body["accept"] = accept.into();
    }
    if fail_messages {
        body["fail_messages"] = true.into();
    }
    body
}

/// Makes canaries the current versions.
pub(super) async fn promote(client: &Client, args: PromoteArgs) -> Result<()> {
    let PromoteArgs {
        of,
        accept,
        pause_workflows,
        fail_messages,
    } = args;
    let body = json!({ "classes": of.classes()?, "pause_workflows": pause_workflows });
    let body = with_consent(body, accept, fail_messages);
    let results = change(client, "promote", &body).await?;
    print_results(
        client,
        &results,
        |DeployResult { class, version, .. }| {
            format!("promoted {class} version {version} to all objects")
        },
    )
}

/// Deploys earlier versions again, as new versions.
pub(super) async fn roll_back(client: &Client, args: RollbackArgs) -> Result<()> {
    let RollbackArgs {
        of,
        to,
        lose_state,
        accept,
        pause_workflows,
        fail_messages,
    } = args;
    let mut body =
        json!({ "classes": of.classes()?, "to": to, "pause_workflows": pause_workflows });
    // An older server rejects the member.
    if !lose_state.is_empty() {
        body["lose_state"] = json!(lose_state);
    }
    let body = with_consent(body, accept, fail_messages);
    let results = change(client, "rollback", &body).await?;

    let target = to.map_or("the previous version".into(), |to| format!("version {to}"));
    print_results(client, &results, |deployed| {
        let DeployResult { class, version, .. } = deployed;
        if deployed.unchanged {
            format!("unchanged: {class} version {version} already has the code of {target}")
        } else if let Some(ended) = deployed.ended_canary {
            format!(
                "ended the canary of {class}, version {ended}; version {version} serves all objects"
            )
        } else {
            format!("rolled {class} back to {target}, as version {version}")
        }
    })
}

/// Prints a title and the methods for each class.
fn print_results(
    client: &Client,
    results: &[DeployResult],
    title: impl Fn(&DeployResult) -> String,
) -> Result<()> {
    for (index, deployed) in results.iter().enumerate() {
        if index > 0 {
            client.report("")?;
        }
        let methods = method_table::of_deployment(deployed);
        client.print(deployed, &format!("{}\n\n{methods}", title(deployed)))?;
        for warning in &deployed.warnings {
            client.note(&format!("warning: {}: {warning}", deployed.class));
        }
    }
    Ok(())
}
