//! `oprc class upgrade`: runs a turn that only upgrades the state on each object of a class.

use std::time::Duration;

use clap::Args;
use futures::{StreamExt as _, stream};
use oprc_gateway::documents::ObjectSummary;
use oprc_types::catalog::UPGRADE_METHOD;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::PAGE_ITEMS_MAX;
use serde_json::json;

use super::describe::read_class;
use crate::arguments::address::class_path;
use crate::client::{Client, retried};
use crate::failure::{Failure, Result};
use crate::terminal::message;
use crate::terminal::output::counted;

/// Objects that are upgraded at the same time. Few, so that the calls of users keep most of the
/// hosts.
const CONCURRENT_OBJECTS: usize = 8;
/// How long a request is repeated while the server restarts, elects a leader or is overloaded.
const RETRY_TIME: Duration = Duration::from_mins(1);

/// `oprc class upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class upgrade Order")]
pub(crate) struct ClassUpgradeArgs {
    /// The class
    pub(crate) class: ClassName,
    /// Continue an earlier run, from the cursor that it has printed last
    #[arg(long, value_name = "CURSOR")]
    pub(crate) cursor: Option<String>,
}

pub(super) async fn run(client: &Client, args: ClassUpgradeArgs) -> Result<()> {
    let class = &args.class;
    let version = read_class(client, class).await?.state_version;
    let version = version.ok_or_else(|| {
        Failure::Usage(format!(
            "{class} does not declare its state, so there is nothing to upgrade"
        ))
    })?;
    let mut upgraded = 0_u64;
    let mut failed = 0_u64;
    let mut cursor = args.cursor;
    loop {
        let listing = client.get(&class_path(class, &["objects"]));
        let read = || listing.items(cursor.clone(), PAGE_ITEMS_MAX);
        let page = retried(RETRY_TIME, is_passing, read).await?;
        let turns = page.items.iter().map(async |object: &ObjectSummary| {
            let id = &object.id;
            let path = class_path(class, &["objects", id, "invoke", UPGRADE_METHOD]);
            let request = client.post(&path);
            // An upgrade that runs twice changes nothing the second time.
            let result = retried(RETRY_TIME, is_passing, || request.send()).await;
            result.map_err(|failure| failure.of_object(ObjectId::parse(id).ok().as_ref()))
        });
        let mut turns = stream::iter(turns).buffer_unordered(CONCURRENT_OBJECTS);
        while let Some(result) = turns.next().await {
            match result {
                Ok(_) => upgraded += 1,
                Err(failure) if concerns_one_object(&failure) => {
                    message::failure(&failure, client.prints_json);
                    failed += 1;
                }
                Err(failure) => return Err(failure),
            }
        }
        let Some(next) = &page.next else { break };
        message::print(&format!(
            "{upgraded} objects so far; to continue from here: --cursor {next}"
        ));
        cursor = Some(next.clone());
    }
    let objects = counted(upgraded, "object");
    client.print(
        &json!({ "state_version": version, "upgraded": upgraded, "failed": failed }),
        &format!("{objects} of {class} checked and at the state version {version}"),
    )?;
    match failed {
        0 => Ok(()),
        _ => Err(Failure::Unsuccessful(
            format!("{failed} of the objects could not be upgraded"),
            "they are unchanged; correct the upgrade hook or their fields, and repeat the command",
        )),
    }
}

fn is_passing(failure: &Failure) -> bool {
    matches!(
        failure.code(),
        "unreachable" | "unavailable" | "no-quorum" | "overloaded" | "deadline"
    )
}

/// Whether the upgrades of other objects can still succeed.
fn concerns_one_object(failure: &Failure) -> bool {
    matches!(failure, Failure::Problem(_)) && !is_passing(failure) && !failure.concerns_class()
}
