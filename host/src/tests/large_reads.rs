//! A page of events has a limit on the bytes that it reads.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::wire::{EventPage, ReadEvents, WriteMode};
use tokio_util::sync::CancellationToken;

use super::old_values::{fill, write};
use super::test_host::{TestHost, soon};
use crate::events::read_events;

const FIELDS: u64 = 6;

fn class() -> ClassName {
    ClassName::parse("C").unwrap()
}

/// The partition of the object.
fn partition(host: &TestHost) -> PartitionId {
    let object = ObjectId::parse("o").unwrap();
    let location = host.turns.locator.locate(&class(), &object).unwrap();
    location.partition.id()
}

async fn events(host: &TestHost, after: u64) -> EventPage {
    let read = ReadEvents {
        partition: partition(host),
        class: "C".into(),
        after: Some(after),
        wait_ms: 10_000,
        revision: host.revision,
        values: true,
        ..ReadEvents::default()
    };
    read_events(&host.turns, &read, soon(), &CancellationToken::new())
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn page_of_events_ends_by_the_bytes_that_it_reads() {
    let host = TestHost::new().await;
    for number in 1..=3 {
        let value = Some(Bytes::from(number.to_string()));
        let written = write(&host, WriteMode::Merge, 0..FIELDS, value);
        written.await.unwrap();
    }
    assert!(!events(&host, 0).await.items.is_empty());
    fill(&host, FIELDS).await;

    let mut after = 0;
    for version in 1..=3 {
        let page = events(&host, after).await;
        let versions: Vec<_> = page.items.iter().map(|event| event.tag.version).collect();
        assert_eq!(versions, [version]);
        after = page.read_up_to;
    }
    host.odgm.shutdown().await;
}
