//! Requests of administrators and deployers that change the catalog. The audit log records each together with its effect.

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, AuditedOperation, Op, Revision};
use tokio::time::Instant;

use crate::components::deploy;
use crate::components::deploy::DeployContext;
use crate::requests::class_config;
use crate::requests::remove_class::remove_class;
use crate::turn::TurnExecutor;

/// Runs an operation that changes the catalog. `description` is for the audit log.
///
/// # Errors
/// Those of the operation; `invalid` for an operation that does not change the catalog.
pub(crate) async fn change_catalog(
    host: &DeployContext,
    turns: &TurnExecutor,
    op: Op,
    description: &AuditedOperation,
    deadline: Instant,
) -> Result<Answer, Problem> {
    let catalog = host.odgm.catalog();
    Ok(match op {
        Op::Deploy(request) => deploy::deploy(host, *request, None, description, deadline).await?,
        Op::DeployCanary(canary) => {
            let percent = Some(canary.percent);
            deploy::deploy(host, canary.deploy, percent, description, deadline).await?
        }
        Op::RollBack(request) => Answer::Deployed(Box::new(
            deploy::roll_back(host, request, description, deadline).await?,
        )),
        Op::Promote(request) => Answer::Deployed(Box::new(
            deploy::promote(host, request, description, deadline).await?,
        )),
        Op::RemoveClass(request) => {
            Answer::Removed(remove_class(host, turns, request, description, deadline).await?)
        }
        Op::SetHost(set) => {
            let revision = catalog
                .set_node_state(NodeId(set.node), set.state(), description)
                .await?;
            Answer::HostSet(Revision { revision })
        }
        Op::SplitLog(split) => Answer::LogSplit(Revision {
            revision: catalog.split_log(split, description).await?,
        }),
        Op::ChangeKey(change) => Answer::KeyChanged(Revision {
            revision: catalog.change_key(change, description).await?,
        }),
        Op::ChangeConfig(change) => {
            Answer::ConfigChanged(class_config::change(host, change, description).await?)
        }
        Op::ChangeSuspension(change) => {
            let revision = catalog.change_suspension(change, description).await?;
            Answer::SuspensionChanged(Revision { revision })
        }
        _ => return Err(unknown_change()),
    })
}

/// The sender is newer than this build.
pub(crate) fn unknown_change() -> Problem {
    Problem::new(
        Code::Invalid,
        "this host does not know the requested change of the catalog",
    )
    .with_execution(Execution::NotRun)
}
