//! Publishes the events of the partitions that this host leads, while the mesh has subscribers.
//!
//! A leader publishes events in order, starting when it becomes leader or the first subscriber
//! arrives. Events around a change of the leader may be lost. A client that needs every event reads
//! the event log instead.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_mesh::EventPublisher;
use oprc_odgm::{EventFilter, Odgm, OdgmError, Partition};
use oprc_types::events::{EventCursor, document};
use tokio_util::sync::CancellationToken;

const ALL_EVENTS: EventFilter<'static> = EventFilter {
    class: None,
    prefix: "",
    exact: false,
};

/// Publishes events until `stop` is cancelled.
pub(crate) async fn publish(publisher: EventPublisher, odgm: Arc<Odgm>, stop: CancellationToken) {
    let publisher = Arc::new(publisher);
    let task = |partition, _| while_subscribed(publisher.clone(), odgm.clone(), partition);
    odgm.while_leading(task, stop).await;
}

/// Publishes the events of a partition whenever the mesh has subscribers.
async fn while_subscribed(
    publisher: Arc<EventPublisher>,
    odgm: Arc<Odgm>,
    partition: Arc<Partition>,
) {
    let mut has_subscribers = publisher.watch_subscribers();
    while has_subscribers.wait_for(|any| *any).await.is_ok() {
        tokio::select! {
            none_left = has_subscribers.wait_for(|any| !*any) => if none_left.is_err() { return },
            Err(error) = publish_new_events(&publisher, &odgm, &partition) => {
                return tracing::warn!(partition = partition.id().0, %error, "stopped publishing the events of a partition");
            }
        }
    }
}

/// Publishes the new events of a partition.
async fn publish_new_events(
    publisher: &EventPublisher,
    odgm: &Odgm,
    partition: &Partition,
) -> Result<(), OdgmError> {
    let mut newest = partition.follow_events();
    let mut after = *newest.borrow_and_update();
    // The catalog finds the number of a class only by reading all classes, so the names are cached
    // for each revision.
    let mut names = HashMap::new();
    let mut revision = 0;
    while newest.changed().await.is_ok() {
        let page = partition.read_events(ALL_EVENTS, after)?;
        let view = odgm.catalog().view();
        if std::mem::replace(&mut revision, view.revision) != view.revision {
            names.clear();
        }
        for event in &page.items {
            if event.group_end.is_some() || event.is_only_for_connections() {
                continue;
            }
            let name = names.entry(event.class).or_insert_with(|| {
                let class = view.classes.iter().find(|class| class.id == event.class);
                class.map(|class| class.name.clone())
            });
            // the name of a removed class is unknown
            if let Some(name) = name.as_deref() {
                let id = EventCursor::single(event.class, partition.id(), event.seq).id();
                publisher.publish(name, &event.object, document(&id, name, event));
            }
        }
        after = page.read_up_to;
        if page.more {
            newest.mark_changed();
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}
