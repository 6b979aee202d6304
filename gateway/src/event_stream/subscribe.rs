//! Opens a stream of events.

use std::sync::Arc;

use oprc_types::access::Action;
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassName, ObjectId};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::partition_reader;
use super::replay;
use super::subscriber::Subscriber;
use super::subscription_request::SubscriptionRequest;
use crate::auth::Caller;
use crate::event_stream::hubs::{
    EventBody, HubKey, ObjectScope, StreamEnd, SubscriberQueue, SubscriptionFilter, opening,
};
use crate::http::api_error::ApiError;
use crate::shared_state::GatewayState;

/// Opens a stream of the events of an object, or of the class if `object` is `None`. Returns once the stream
/// is certain to contain every later commit.
///
/// # Errors
/// `not-found` if the class does not exist; `overloaded` if the gateway has the maximum number of streams or
/// partition readers; `unavailable` if the gateway shuts down or the class changes at the moment; `deadline`
/// if a partition does not respond in time.
pub(crate) async fn subscribe(
    state: &Arc<GatewayState>,
    caller: &Caller,
    deadline: Instant,
    class: &ClassName,
    object: Option<&ObjectId>,
    request: SubscriptionRequest,
) -> Result<EventBody, ApiError> {
    let (view, deployed) = state.find_class(class, deadline).await?;
    if state.shutdown.is_cancelled() {
        return Err(closed(StreamEnd::Stopping));
    }
    let permit = state.hubs.acquire_permit(caller.name());
    let permit = permit.map_err(|reached| reached.error("open streams"))?;
    let grid = view
        .grid(&deployed.grid)
        .ok_or_else(|| without_partition(class))?;
    let all_groups: Vec<u64> = grid
        .partitions
        .iter()
        .map(|partition| partition.group)
        .collect();
    let key = HubKey {
        class: class.clone(),
        content: request.content,
    };
    let lease = partition_reader::lease_hub(state, &key, deployed.id, &all_groups);
    let (scope, groups) = match object {
        None => (ObjectScope::Prefix(request.prefix), all_groups),
        Some(object) => {
            let partition = view
                .locate(&deployed, class, object)
                .ok_or_else(|| without_partition(class))?;
            (
                ObjectScope::Object(object.clone(), partition.group),
                vec![partition.group],
            )
        }
    };
    let class_id = deployed.id;
    drop(view);
    drop(deployed);
    partition_reader::start_readers(state, caller.name(), &lease, &groups, deadline).await?;

    let start = request.since.cursor(class_id, &groups);
    let queue = state.hubs.queue(caller.name(), start.is_some());
    let filter = SubscriptionFilter {
        scope,
        keys: request.keys,
    };
    let subscriber = Arc::new(Subscriber::new(lease, filter, queue.clone()));
    let closed_by_client = CancellationToken::new();
    if caller.is_authenticated() {
        let revoked = end_if_denied(
            state.clone(),
            caller.clone(),
            request.action,
            class.clone(),
            queue.clone(),
        );
        state
            .hubs
            .tasks
            .spawn(closed_by_client.clone().run_until_cancelled_owned(revoked));
    }
    let guard = (
        subscriber.clone(),
        permit,
        closed_by_client.clone().drop_guard(),
    );
    match start {
        None => {
            let position = subscriber.join().map_err(closed)?;
            queue.push_notice(opening(&subscriber.filter.position(&position).id()));
        }
        Some(cursor) => {
            queue.push_notice(opening(&cursor.id()));
            let replay = replay::run(state.clone(), subscriber, cursor, groups);
            state
                .hubs
                .tasks
                .spawn(closed_by_client.run_until_cancelled_owned(replay));
        }
    }
    Ok(EventBody::new(queue, guard))
}

/// Ends the stream when the caller loses its permission.
async fn end_if_denied(
    state: Arc<GatewayState>,
    caller: Caller,
    action: Action,
    class: ClassName,
    queue: Arc<SubscriberQueue>,
) {
    state
        .authenticator
        .permission_lost(&caller, action, &class, state.mesh.directory())
        .await;
    queue.end(StreamEnd::Denied);
}

fn closed(end: StreamEnd) -> ApiError {
    let detail = match end {
        StreamEnd::Stopping => "the gateway is shutting down",
        StreamEnd::Slow
        | StreamEnd::Removed
        | StreamEnd::Moved
        | StreamEnd::Denied
        | StreamEnd::TooManyObjects
        | StreamEnd::Outdated => "the class changed while the stream was opened",
    };
    ApiError::new(Code::Unavailable, detail)
        .execution(Execution::NotRun)
        .hint("try again")
}

fn without_partition(class: &ClassName) -> ApiError {
    let detail = format!("the catalog has no partition for the objects of class {class}");
    ApiError::new(Code::Internal, detail)
}
