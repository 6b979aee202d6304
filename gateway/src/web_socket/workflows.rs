//! Waits for the workflows that calls have started, and cancels them.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_types::access::Action;
use tokio::time::Instant;

use super::requests::Client;
use super::server_message;
use super::streams::{Messages, StreamMessage};
use crate::deadline::Deadline;
use crate::error::Result;
use crate::limits::Load;
use crate::operations::async_calls::{cancel_call, wait_until_finished};
use crate::operations::async_id::AsyncInvocationId;

/// After this time, a wait returns the state of a call that has not finished.
const WAIT: Duration = Duration::from_secs(10);

/// Returns the state of a call as the only message of a stream, so that waits do not take the
/// slots of the socket's calls.
pub(super) async fn wait(
    client: Arc<Client>,
    id: String,
    call: AsyncInvocationId,
) -> Result<Messages> {
    let result = async {
        let deadline = Deadline::default_from(Instant::now());
        let (context, _) = client.admit(Load::Stream, Action::Call, &call.class, deadline)?;
        let state = wait_until_finished(&context, &call, WAIT).await?;
        Ok(server_message::invocation(&id, &call, &state))
    };
    let result: Result<_> = result.await;
    let text = result.map_err(|error| client.failed(error.on("wait for", &call)))?;
    Ok(stream::iter([StreamMessage::Last(text)]).boxed())
}

/// Cancels a call, and returns the message with its state afterwards.
pub(super) async fn cancel(client: &Client, id: &str, call: &AsyncInvocationId) -> Result<String> {
    let result = async {
        let deadline = Deadline::default_from(Instant::now());
        let (context, _permit) = client.admit(Load::Call, Action::Call, &call.class, deadline)?;
        let state = cancel_call(&context, call).await?;
        Ok(server_message::invocation(id, call, &state))
    };
    let result: Result<_> = result.await;
    result.map_err(|error| client.failed(error.on("cancel", call)))
}
