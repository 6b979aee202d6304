//! Opens a subscription, and supplies its items.
//!
//! A subscriber that begins now is `Live` at once, or `Joined` while it gets the earlier output of
//! tasks. One that resumes passes through all three states:
//!
//! 1. `Approaching`: it replays events up to the position that the hub had at the start. Then it
//!    joins the hub.
//! 2. `Joined`: it replays the events that the hub has delivered meanwhile. Newer ones wait in its
//!    queue.
//! 3. `Live`: it reads its queue.
//!
//! Joining at the start would fill the queue during a long replay.

use std::collections::VecDeque;
use std::future::ready;
use std::mem;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::{Code, Execution};
use oprc_types::events::EventCursor;
use oprc_types::id::{ClassName, ObjectId, PartitionId};

use super::earlier_output::EarlierOutput;
use super::filter::{Filter, ObjectScope};
use super::hub::{EventContent, HubKey};
use super::item::{Item, StreamEnd, Subscription, until_end};
use super::partition_reader::{start_readers, supervise};
use super::queue::Queue;
use super::registry::{HubLease, Hubs};
use super::replay::Replay;
use super::subscription_request::SubscriptionRequest;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::limits::StreamPermit;
use crate::state::GatewayState;

/// Subscribes to the events of an object, or of the class if `object` is `None`. Returns once the
/// stream is certain to contain every later commit. The stream ends when the caller loses its
/// permission.
///
/// # Errors
/// `not-found` if the class does not exist; `overloaded` if the gateway has the maximum number of
/// streams; `unavailable` if the gateway shuts down or the class changes at the moment; `deadline`
/// if a partition does not respond in time.
pub(crate) async fn subscribe(
    context: &Context,
    hubs: &Hubs,
    class: &ClassName,
    object: Option<&ObjectId>,
    request: SubscriptionRequest,
) -> Result<Subscription> {
    let state = &context.state;
    let (view, deployed) = context.find_class(class).await?;
    if state.shutdown.is_cancelled() {
        return Err(closed(StreamEnd::Stopping));
    }
    let permit = state.limits.admit_stream(&context.caller)?;
    let kind = request.content;
    let (lease, partitions) =
        open_hub(context, hubs, &view, &deployed, class, object, kind).await?;
    let scope = match object {
        None => ObjectScope::Prefix(request.prefix),
        Some(object) => ObjectScope::Object(object.clone(), partitions[0]),
    };

    let queue = Arc::new(Queue::new(Filter {
        scope,
        keys: request.keys,
        is_for_connection: request.is_for_connection,
        group: request.group,
    }));
    let mut subscriber = Subscriber {
        state: state.clone(),
        lease,
        queue,
        phase: Phase::Live,
        ready_items: VecDeque::new(),
        earlier_output: None,
        _permit: permit,
    };
    let start = if let Some(start) = request.since.cursor(deployed.id, &partitions) {
        subscriber.resume(start.clone(), context);
        start
    } else {
        let has_tasks = deployed
            .variants()
            .any(|class| !class.settings.tasks.is_empty());
        subscriber.begin(context, has_tasks).await?
    };
    let opened = Item::Opened(start.id());
    subscriber.ready_items.push_front(opened);
    let items = stream::unfold(subscriber, |mut subscriber| async move {
        Some((subscriber.next().await, subscriber))
    });

    let items = context.while_permitted(request.action, class, items);
    let end = stream::once(ready(Item::End(StreamEnd::Denied)));
    Ok(until_end(items.chain(end)))
}

/// Leases a hub that reads the partition of `object`, or else all of the class. Returns these too.
///
/// # Errors
/// That of a partition that does not respond in time.
pub(super) async fn open_hub(
    context: &Context,
    hubs: &Hubs,
    view: &CatalogView,
    deployed: &Class,
    class: &ClassName,
    object: Option<&ObjectId>,
    kind: EventContent,
) -> Result<(Arc<HubLease>, Vec<PartitionId>)> {
    let no_partition = || {
        ApiError::new(
            Code::Internal,
            format!("the catalog has no partition for the objects of class {class}"),
        )
    };
    let grid = view.grid(&deployed.grid).ok_or_else(no_partition)?;
    let all_partitions: Vec<PartitionId> = grid.partitions.iter().map(|info| info.id).collect();
    let partitions = match object {
        None => all_partitions.clone(),
        Some(object) => {
            let partition = view.locate(deployed, class, object);
            vec![partition.ok_or_else(no_partition)?.id]
        }
    };

    let key = HubKey {
        class: class.clone(),
        class_id: deployed.id,
        partitions: all_partitions,
        content: kind,
    };
    let state = &context.state;
    let lease = hubs.lease(key, |hub| state.spawn(supervise(state.clone(), hub)));
    start_readers(context, &lease.hub, &partitions).await?;
    Ok((lease, partitions))
}

fn closed(end: StreamEnd) -> ApiError {
    let detail = match end {
        StreamEnd::Stopping => "the gateway is shutting down",
        _ => "the class changed while the stream was opened",
    };
    ApiError::new(Code::Unavailable, detail)
        .execution(Execution::NotRun)
        .hint("try again")
}

enum Phase {
    Approaching(Replay),
    Joined(Replay),
    Live,
}

/// A subscription from its start to its end. It leaves the hub when it is dropped.
struct Subscriber {
    state: Arc<GatewayState>,
    lease: Arc<HubLease>,
    queue: Arc<Queue>,
    phase: Phase,
    /// What precedes the items in the queue: the first item, or a replayed one.
    ready_items: VecDeque<Item>,
    earlier_output: Option<EarlierOutput>,
    _permit: StreamPermit,
}

impl Subscriber {
    fn resume(&mut self, start: EventCursor, context: &Context) {
        let (replay, gap) = Replay::new(start, &self.lease.hub, &self.queue.filter, context);
        self.phase = Phase::Approaching(replay);
        self.ready_items.extend(gap);
    }

    /// Begins without a position, and returns the one before the first event. `has_tasks` says
    /// whether the class declares any.
    async fn begin(&mut self, context: &Context, has_tasks: bool) -> Result<EventCursor> {
        let hub = &self.lease.hub;
        let filter = &self.queue.filter;
        let joined = hub.join(&self.queue).map_err(closed)?;
        match &filter.scope {
            // Output changes no field, so it never passes a filter for keys.
            ObjectScope::Object(object, partition) if has_tasks && filter.keys.is_empty() => {
                let earlier =
                    EarlierOutput::find(context, hub, object, *partition, &joined).await?;
                let start = earlier.start(&joined);
                let replay = Replay::between(start.clone(), joined, context);
                self.phase = Phase::Joined(replay);
                self.earlier_output = Some(earlier);
                Ok(start)
            }
            _ => Ok(joined),
        }
    }

    async fn next_live(&mut self) -> Item {
        loop {
            let item = self.queue.pop().await;
            if matches!(item, Item::Gap(_)) {
                self.earlier_output = None; // a partition that has lost its log may use numbers again
            }
            let earlier = self.earlier_output.as_ref();
            if earlier.is_none_or(|earlier| earlier.keeps(&item)) {
                return item;
            }
        }
    }

    async fn next(&mut self) -> Item {
        let hub = &self.lease.hub;
        loop {
            if let Some(item) = self.ready_items.pop_front() {
                return item;
            }
            let (Phase::Approaching(replay) | Phase::Joined(replay)) = &mut self.phase else {
                return self.next_live().await;
            };
            // boxed, so that a live subscriber uses little memory
            let page = Box::pin(replay.next_items(&self.state, hub, &self.queue.filter));
            let Some(page) = hub.stop.run_until_cancelled(page).await else {
                return Item::End(hub.ended().unwrap_or(StreamEnd::Stopping));
            };
            let is_at_target = page.is_none();
            let mut page = page.unwrap_or_default();
            if let Some(earlier) = &self.earlier_output {
                earlier.select(&mut page);
            }
            self.ready_items = page.into();
            if is_at_target
                && let Phase::Approaching(mut replay) = mem::replace(&mut self.phase, Phase::Live)
            {
                match hub.join(&self.queue) {
                    Ok(position) => replay.target = position,
                    Err(end) => return Item::End(end),
                }
                self.phase = Phase::Joined(replay);
            }
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.lease.hub.leave(&self.queue);
    }
}
