//! The asynchronous call of a workflow as a task of MCP (the extension
//! `io.modelcontextprotocol/tasks`, SEP-2663).
//!
//! ```text
//! working -> completed    the workflow has a result or an error
//!         -> cancelled    it was cancelled, and has not caught that
//! ```
//!
//! A paused workflow is still working, because MCP lets no task leave the other states.

use std::time::{Duration, UNIX_EPOCH};

use oprc_types::catalog::Class;
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::wire::{Invocation, InvocationState};
use rmcp::model::{DetailedTask, Task, TaskPayload, TaskStatus, object};
use serde_json::json;

use super::results;
use crate::error::{ApiError, Result};
use crate::http::Segment;
use crate::operations::async_id::AsyncInvocationId;

/// A workflow can take days, so clients poll after a tenth of its age, within these bounds.
const POLL_MS_MIN: u64 = 500;
const POLL_MS_MAX: u64 = 30_000;
const HOUR_MS: u64 = 3_600_000;
/// A cancellation has no code of its own. This detail of the host tells it from other conflicts.
const CANCELLED_DETAIL: &str = "the call was cancelled";

/// The id of a task: `CALL.TIME`. Each state of a task must have the time of its creation, which
/// the outcome of a call does not store.
pub(super) struct TaskId {
    pub(super) call: AsyncInvocationId,
    created_ms: u64,
}

impl TaskId {
    pub(super) fn new(call: AsyncInvocationId) -> Self {
        Self {
            call,
            created_ms: now_ms(),
        }
    }

    /// Parses the id of a task of `class`.
    ///
    /// # Errors
    /// `not-found`; also for a call of another class, because the route has checked the caller's
    /// scope only for this one.
    pub(super) fn parse(text: &str, class: &Class) -> Result<Self> {
        let id = text.split_once('.').and_then(|(call, created_ms)| {
            Some(Self {
                call: AsyncInvocationId::from_text(call).ok()?,
                created_ms: created_ms.parse().ok()?,
            })
        });
        id.filter(|id| id.call.class.as_str() == class.name)
            .ok_or_else(|| {
                ApiError::new(
                    Code::NotFound,
                    format!("class {} has no task with this id", class.name),
                )
                .hint("send the taskId that tools/call has returned")
            })
    }

    /// The task whose call is in the state `invocation`.
    pub(super) fn task(&self, class: &Class, invocation: &Invocation) -> DetailedTask {
        let now = now_ms();
        let age_ms = now.saturating_sub(self.created_ms);
        let retention_ms = class.settings.limits.idempotency_retention_hours * HOUR_MS;
        let id = format!("{}.{}", self.call, self.created_ms);
        let mut task = Task::new(id, TaskStatus::Working, rfc3339(now - age_ms), rfc3339(now))
            // MCP counts from the creation, but an outcome is kept from the end of its workflow.
            .with_ttl_ms(age_ms + retention_ms)
            .with_poll_interval_ms((age_ms / 10).clamp(POLL_MS_MIN, POLL_MS_MAX));
        let problem = invocation.problem.as_ref();
        task.status_message = problem.map(|problem| problem.detail.clone());
        let is_cancelled = problem.is_some_and(|problem| {
            problem.kind() == Code::Conflict && problem.detail == CANCELLED_DETAIL
        });
        let is_paused = invocation.state() == InvocationState::Paused;
        if is_paused && let Some(message) = &mut task.status_message {
            message.insert_str(0, "paused until an operator retries it: ");
        }
        let payload = match results::outcome(invocation).filter(|_| !is_paused) {
            None => TaskPayload::Working,
            Some(_) if is_cancelled => TaskPayload::Cancelled,
            Some(result) => TaskPayload::Completed {
                result: object(json!(result)),
            },
        };
        DetailedTask::new(task, payload)
    }
}

fn rfc3339(ms: u64) -> String {
    prost_types::Timestamp::from(UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}
