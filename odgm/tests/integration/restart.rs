//! A restart keeps all objects and begins new terms.

use std::time::Instant;

use crate::common::hosts::TIMEOUT;
use crate::common::{commit, committed, fields, open, tag, write};
use oprc_odgm::Change;
use oprc_types::id::PartitionId;
use oprc_types::wire::Tag;
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread")]
async fn objects_survive_restarts_in_new_terms() {
    let temp = tempfile::tempdir().unwrap();
    let mut before: Vec<(Tag, u64)> = Vec::new();
    for round in 0..3_u64 {
        let began = Instant::now();
        let odgm = open(temp.path()).await;
        println!("opened in {:?}", began.elapsed());
        let mut leads = odgm.leadership();
        timeout(TIMEOUT, leads.wait_for(|leads| leads.len() > 16))
            .await
            .unwrap()
            .unwrap();
        let led: Vec<PartitionId> = odgm
            .leadership()
            .borrow()
            .iter()
            .map(|leads| leads.partition)
            .collect();
        assert_eq!(led, (0..=16).map(PartitionId).collect::<Vec<_>>());
        let mut now = Vec::new();
        for (at, partition) in odgm.partitions().into_iter().enumerate() {
            let term = partition.leader_term().unwrap();
            let reader = partition.reader();
            if let Some((base, term_before)) = before.get(at) {
                assert_eq!(tag(&reader, "a"), *base);
                assert_eq!(
                    fields(&reader, "a"),
                    [("round".to_owned(), (round - 1).to_string())]
                );
                assert!(term > *term_before);
            }
            let writes = vec![write("round", Some(&round.to_string()))];
            let base = tag(&reader, "a");
            now.push((
                committed(
                    &partition,
                    commit(&partition, "a", base, Change::Merge, writes),
                )
                .await,
                term,
            ));
            let status = partition.status();
            assert_eq!((status.leader, status.term), (odgm.node_id().0, term));
            assert!(status.applied_index > 0 && status.last_index >= status.applied_index);
        }
        before = now;
        odgm.shutdown().await;
    }
}
