//! Reads log lines from hosts.

use std::time::Duration;

use futures::future::join_all;
use oprc_types::id::{ClassId, ClassName, NodeId, ObjectId};
use oprc_types::wire::{LogPage, ReadLogs};
use tokio::time::Instant;

use crate::context::Context;

/// The message that requests the newest `tail` lines of a class, or of one of its objects.
pub(super) fn newest_lines(class: &ClassName, object: Option<&ObjectId>, tail: usize) -> ReadLogs {
    ReadLogs {
        class: class.to_string(),
        object: object.map(ObjectId::to_string),
        tail: tail as u32,
        ..ReadLogs::default()
    }
}

/// Reads lines from all hosts that may have some. Each has up to `timeout`, within the request's
/// deadline.
pub(super) async fn read_hosts(
    context: &Context,
    read: &ReadLogs,
    timeout: Duration,
) -> Vec<(NodeId, Option<LogPage>)> {
    let deadline = context.deadline.at.min(Instant::now() + timeout);
    let ask = |host| async move { (host, read_host(context, host, read.clone(), deadline).await) };
    let hosts = context.state.hosts_to_ask_about(&read.class);
    join_all(hosts.into_iter().map(ask)).await
}

/// Reads lines from a host; `None` if the host does not return them before `deadline`.
pub(super) async fn read_host(
    context: &Context,
    host: NodeId,
    mut read: ReadLogs,
    deadline: Instant,
) -> Option<LogPage> {
    let state = &context.state;
    // the host may not know yet that an earlier class of this name was purged
    let class_id = state.catalog().class(&read.class).map(|class| class.id);
    read.class_id = class_id.unwrap_or(ClassId::NONE);
    match state.mesh.request(host, read, deadline).await {
        Ok(page) => Some(page),
        Err(problem) => {
            tracing::debug!(%host, %problem, "cannot read log lines from the host");
            None
        }
    }
}
