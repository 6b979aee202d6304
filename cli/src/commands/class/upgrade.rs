//! `oprc class upgrade`: runs a turn that only upgrades the state on each object of a class.

use bytes::Bytes;
use clap::Args;
use oprc_types::catalog::UPGRADE_METHOD;
use oprc_types::id::ClassName;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::bulk_calls::{BulkCalls, CONCURRENT_OBJECTS, Call, Condition, Outcome};
use super::describe::read_class;
use crate::client::{Client, JSON, Walk};
use crate::failure::{Failure, Result};
use crate::terminal::message;
use crate::terminal::output::counted;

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
    let calls = BulkCalls {
        client,
        class,
        method: UPGRADE_METHOD,
        media_type: JSON,
        arguments: Bytes::new(),
        concurrency: CONCURRENT_OBJECTS.into(),
        interruption: CancellationToken::new(),
    };
    let mut upgraded = 0_u64;
    let mut failed = 0_u64;
    let mut walk = Walk::new(client, class, &[], json!({})).resume(args.cursor);
    while let Some(items) = walk.next_items().await? {
        // An upgrade that runs twice changes nothing the second time, and the host refuses the
        // upgrade of a deleted object.
        let due = items.into_iter().map(|item| Call {
            id: item.id,
            key: None,
            condition: Condition::Always,
        });
        let receive = |_, outcome| match outcome {
            Outcome::Done => upgraded += 1,
            Outcome::Failed(problem) => {
                calls.report(&problem, walk.progress());
                failed += 1;
            }
            Outcome::Refused | Outcome::Undecided => {}
        };
        calls.send_all(due.collect(), receive).await?;
        if let Some(next) = walk.cursor() {
            let text = format!("{upgraded} objects so far; to continue from here: --cursor {next}");
            walk.progress().suspend(|| message::print(&text));
        }
    }
    drop(walk);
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
