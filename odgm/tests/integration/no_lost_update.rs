//! Many writers increment a field of one object, and retry if it has changed meanwhile. No
//! increment may be lost.

use std::sync::Arc;

use crate::common::{fields, increment, open, tag};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_increments_add_up() {
    const WRITERS: u64 = 32;
    const EACH: u64 = 20;
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let partition = odgm.partitions()[0].clone();
    let writers = (0..WRITERS).map(|_| {
        let partition = Arc::clone(&partition);
        tokio::spawn(async move {
            for _ in 0..EACH {
                increment(&partition, "a").await;
            }
        })
    });
    for writer in futures::future::join_all(writers).await {
        writer.unwrap();
    }
    let reader = partition.snapshot();
    assert_eq!(
        fields(&reader, "a"),
        [("value".to_owned(), (WRITERS * EACH).to_string())]
    );
    assert_eq!(tag(&reader, "a").version, WRITERS * EACH);
    drop(reader);
    odgm.shutdown().await;
}
