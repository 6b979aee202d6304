//! Publishes the events of the partitions that this host leads, while the mesh has subscribers.
//!
//! A leader publishes events in order, starting when it becomes leader or the first subscriber arrives. Events around a
//! change of the leader may be lost. A client that needs every event reads the event log instead.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_mesh::EventPublisher;
use oprc_odgm::{EventFilter, Odgm, OdgmError, Partition};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::events::{EventCursor, document};
use oprc_types::wire::{Event, Leadership};
use tokio::task::{AbortHandle, JoinSet};

const ALL_EVENTS: EventFilter<'static> = EventFilter {
    class: None,
    prefix: "",
    exact: false,
};

/// The classes that events have named by their numbers. The catalog finds a number only by reading all classes.
#[derive(Default)]
struct ClassesByNumber {
    revision: u64,
    found: HashMap<u64, Option<Arc<Class>>>,
}

impl ClassesByNumber {
    fn get(&mut self, view: &CatalogView, number: u64) -> Option<&Class> {
        if std::mem::replace(&mut self.revision, view.revision) != view.revision {
            self.found.clear();
        }
        let find = || {
            view.classes
                .iter()
                .find(|class| class.id == number)
                .cloned()
        };
        self.found.entry(number).or_insert_with(find).as_deref()
    }
}

/// Publishes events until the mesh or the grid shuts down.
pub(crate) async fn publish(publisher: EventPublisher, odgm: Arc<Odgm>) {
    let publisher = Arc::new(publisher);
    let mut has_subscribers = publisher.watch_subscribers();
    loop {
        if has_subscribers
            .wait_for(|has_subscribers| *has_subscribers)
            .await
            .is_err()
        {
            return;
        }
        tokio::select! {
            none_left = has_subscribers.wait_for(|has_subscribers| !*has_subscribers) => {
                if none_left.is_err() {
                    return;
                }
            }
            () = publish_led_partitions(&publisher, &odgm) => return,
        }
    }
}

/// Runs one task for each partition that this host leads, until the grid shuts down.
async fn publish_led_partitions(publisher: &Arc<EventPublisher>, odgm: &Arc<Odgm>) {
    let mut leaderships = odgm.leadership();
    let mut tasks = JoinSet::new();
    let mut running: HashMap<Leadership, AbortHandle> = HashMap::new();
    loop {
        let current = leaderships.borrow_and_update().clone();
        running.retain(|leadership, task| {
            let is_leader = current.contains(leadership);
            if !is_leader {
                task.abort();
            }
            is_leader
        });
        for leadership in current {
            let Some(partition) = odgm.partition(leadership.group) else {
                continue;
            };
            running.entry(leadership).or_insert_with(|| {
                tasks.spawn(publish_partition(
                    publisher.clone(),
                    odgm.clone(),
                    partition,
                ))
            });
        }
        while tasks.try_join_next().is_some() {}
        if leaderships.changed().await.is_err() {
            return;
        }
    }
}

/// Publishes the new events of a partition.
async fn publish_partition(
    publisher: Arc<EventPublisher>,
    odgm: Arc<Odgm>,
    partition: Arc<Partition>,
) {
    let mut newest = partition.follow_events();
    let mut after = *newest.borrow_and_update();
    let mut classes = ClassesByNumber::default();
    while newest.changed().await.is_ok() {
        newest.borrow_and_update();
        match publish_after(&publisher, &odgm, &partition, &mut classes, after).await {
            Ok(last) => after = last,
            Err(error) => {
                return tracing::warn!(group = partition.group(), %error, "stopped publishing the events of a partition");
            }
        }
    }
}

/// Publishes all events after number `after`, and returns the number of the last one.
async fn publish_after(
    publisher: &EventPublisher,
    odgm: &Odgm,
    partition: &Partition,
    classes: &mut ClassesByNumber,
    mut after: u64,
) -> Result<u64, OdgmError> {
    loop {
        let page = partition.read_events(ALL_EVENTS, after)?;
        let view = odgm.catalog().view();
        for event in &page.items {
            // the name of a removed class is unknown
            if let Some(class) = classes.get(&view, event.class) {
                publish_one(publisher, partition.group(), &class.name, event);
            }
        }
        after = page.read_up_to;
        if !page.more {
            return Ok(after);
        }
        tokio::task::yield_now().await;
    }
}

fn publish_one(publisher: &EventPublisher, group: u64, class: &str, event: &Event) {
    let id = EventCursor::single(event.class, group, event.seq).id();
    publisher.publish(class, &event.object, document(&id, class, event));
}
