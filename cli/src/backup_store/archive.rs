//! The archive of one location: the entries of all groups after its backups.
//!
//! | file | content |
//! | --- | --- |
//! | `archive/segments/TO-FROM-CLUSTER` | the SHA-256 of the rest, and a [`Segment`] |
//! | `archive/entries/TO-DIGEST` | entries of that segment |
//! | `archive/components/DIGEST` | a component |
//!
//! `FROM` and `TO` are times. So the names alone tell which times can be restored, and which files
//! no backup needs.

use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use oprc_types::id::Digest;
use serde::{Deserialize, Serialize};

use super::manifest::Manifest;
use super::restorable_times::{Base, SegmentName, Timeline};
use super::store::{BackupStore, REQUESTS_MAX, TRANSFERS_MAX};
use crate::failure::{Failure, Result};

const SEGMENTS: &str = "archive/segments";
const ENTRIES: &str = "archive/entries";
const COMPONENTS: &str = "archive/components";

/// The entries from one restore point or backup to the next restore point.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Segment {
    /// What a backup at the restore point would consist of, without the pieces.
    #[serde(rename = "mark")]
    pub(crate) restore_point: Manifest,
    /// The digests of the files with the entries, in order.
    pub(crate) entries: Vec<String>,
}

impl BackupStore {
    /// Lists the backups and segments. Leaves out backups that this build cannot read.
    pub(crate) async fn timeline(&self) -> Result<Timeline> {
        let mut bases = Vec::new();
        let names = self.names().await?;
        let mut manifests = self.manifests(&names).zip(stream::iter(names.clone()));
        while let Some((manifest, name)) = manifests.next().await {
            match manifest {
                Ok(Manifest { origin, .. }) => bases.push(Base { name, origin }),
                Err(Failure::DamagedBackup(_) | Failure::Usage(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        let names = self.files.list(SEGMENTS).await?;
        let segments = names.iter().filter_map(|name| SegmentName::parse(name));
        Ok(Timeline::new(bases, segments.collect()))
    }

    /// Adds a segment. Its entries and components must be stored.
    pub(crate) async fn add_segment(&self, name: &SegmentName, segment: &Segment) -> Result<()> {
        let text = serde_json::to_string(segment).map_err(io::Error::from)?;
        let content = format!("{}\n{text}", Digest::of(text.as_bytes()));
        self.files
            .put(&format!("{SEGMENTS}/{name}"), content.into())
            .await
    }

    /// Reads a segment.
    ///
    /// # Errors
    /// It is missing, its content has changed, or it has another cluster version.
    pub(crate) async fn segment(&self, name: &SegmentName) -> Result<Segment> {
        let file = format!("{SEGMENTS}/{name}");
        let content = self.get(&file).await?;
        let segment = content.and_then(|content| parse_segment(name, &content));
        let segment = segment.ok_or_else(|| Failure::DamagedBackup(self.files.full_name(&file)))?;
        segment
            .restore_point
            .check_version(&format!("the segment {name}"))?;
        Ok(segment)
    }

    /// Reads segments in order, each like [`Self::segment`].
    pub(crate) fn segments<'n>(
        &self,
        names: impl IntoIterator<Item = &'n SegmentName>,
    ) -> impl Stream<Item = Result<Segment>> + Unpin {
        self.read_ahead(
            REQUESTS_MAX,
            names.into_iter().cloned(),
            |store, name| async move { store.segment(&name).await },
        )
    }

    /// Stores entries of a segment. Returns their digest.
    pub(crate) async fn put_entries(
        &self,
        segment: &SegmentName,
        entries: Bytes,
    ) -> Result<String> {
        let digest = Digest::of(&entries).to_string();
        let file = format!("{ENTRIES}/{}-{digest}", segment.to_ms);
        self.files.put(&file, entries).await?;
        Ok(digest)
    }

    /// Deletes the entries of a segment that could not be completed.
    pub(crate) async fn discard_entries(
        &self,
        segment: &SegmentName,
        digests: &[String],
    ) -> Result<()> {
        // After a step of the clock, an earlier attempt may have had the same name and files, and
        // only its response was lost.
        if digests.is_empty() || self.get(&format!("{SEGMENTS}/{segment}")).await?.is_some() {
            return Ok(());
        }
        for digest in digests {
            let file = format!("{ENTRIES}/{}-{digest}", segment.to_ms);
            self.files.delete(&file).await?;
        }
        Ok(())
    }

    /// Reads entries of a segment. Fails if they are missing or have changed.
    pub(crate) async fn entries(&self, segment: &SegmentName, digest: &str) -> Result<Bytes> {
        self.read_checked(&format!("{ENTRIES}/{}-", segment.to_ms), digest)
            .await
    }

    /// Reads files of entries in order, each like [`Self::entries`].
    pub(crate) fn all_entries(
        &self,
        files: &[(&SegmentName, String)],
    ) -> impl Stream<Item = Result<Bytes>> + Unpin {
        self.read_ahead(REQUESTS_MAX, files, |store, (segment, digest)| {
            let (segment, digest) = (SegmentName::clone(segment), digest.clone());
            async move { store.entries(&segment, &digest).await }
        })
    }

    pub(crate) async fn put_archived_component(&self, component: Bytes) -> Result<()> {
        let file = format!("{COMPONENTS}/{}", Digest::of(&component));
        self.files.put(&file, component).await
    }

    /// Reads a component. Fails if it is missing or has changed.
    pub(crate) async fn archived_component(&self, digest: &str) -> Result<Bytes> {
        self.read_checked(&format!("{COMPONENTS}/"), digest).await
    }

    /// Reads components in order, each like [`Self::archived_component`].
    pub(crate) fn archived_components<'d>(
        &self,
        digests: impl IntoIterator<Item = &'d String>,
    ) -> impl Stream<Item = Result<Bytes>> + Unpin {
        self.read_ahead(
            TRANSFERS_MAX,
            digests.into_iter().cloned(),
            |store, digest| async move { store.archived_component(&digest).await },
        )
    }

    /// Deletes the segments whose restore points are before a time, and their entries. Returns the
    /// number of these segments.
    pub(crate) async fn delete_segments(&self, before_ms: u64) -> Result<usize> {
        // The segments first, so that an interruption leaves none without its entries.
        let segments = self.delete_older(SEGMENTS, before_ms).await?;
        self.delete_older(ENTRIES, before_ms).await?;
        Ok(segments)
    }

    /// Deletes the files of a folder whose names begin with an earlier time. Returns their number.
    async fn delete_older(&self, folder: &str, before_ms: u64) -> Result<usize> {
        let time_ms = |name: &str| name.split_once('-')?.0.parse::<u64>().ok();
        let mut names = self.files.list(folder).await?;
        names.retain(|name| time_ms(name).is_some_and(|time_ms| time_ms < before_ms));
        let delete = |name| async move { self.files.delete(&format!("{folder}/{name}")).await };
        stream::iter(&names)
            .map(Ok)
            .try_for_each_concurrent(REQUESTS_MAX, delete)
            .await?;
        Ok(names.len())
    }

    /// Reads the file whose name is `prefix` and its digest.
    async fn read_checked(&self, prefix: &str, digest: &str) -> Result<Bytes> {
        let file = format!("{prefix}{digest}");
        let damaged = || Failure::DamagedBackup(self.files.full_name(&file));
        // A segment must not name other files.
        let digest: Digest = digest.parse().map_err(|_| damaged())?;
        let content = self.get(&file).await?;
        content
            .filter(|content| Digest::of(content) == digest)
            .ok_or_else(damaged)
    }
}

fn parse_segment(name: &SegmentName, content: &[u8]) -> Option<Segment> {
    let (digest, text) = std::str::from_utf8(content).ok()?.split_once('\n')?;
    let segment: Segment = serde_json::from_str(text).ok()?;
    let origin = &segment.restore_point.origin;
    let has_name = origin.time_ms == name.to_ms && origin.cluster == name.cluster;
    (has_name && Digest::of(text.as_bytes()).to_string() == digest).then_some(segment)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn segment_of_another_cluster_version_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let store = BackupStore::open(temp.path()).unwrap();
        let restore_point = r#"{"created_at_ms":9,"origin":{"cluster":"a","time_ms":9},"groups":[],"components":[]}"#;
        let segment = Segment {
            restore_point: serde_json::from_str(restore_point).unwrap(),
            entries: Vec::new(),
        };
        let name = SegmentName::parse("9-1-a").unwrap();
        store.add_segment(&name, &segment).await.unwrap();
        let error = store.segment(&name).await.err().unwrap().to_string();
        assert!(error.contains("has cluster version 0"), "{error}");
    }

    #[tokio::test]
    async fn entries_are_discarded_unless_their_segment_exists() {
        let temp = tempfile::tempdir().unwrap();
        let store = BackupStore::open(temp.path()).unwrap();
        let file = format!("{SEGMENTS}/8-1-a");
        store.files.put(&file, Bytes::new()).await.unwrap();
        for (name, remains) in [("8-1-a", true), ("9-1-a", false)] {
            let name = SegmentName::parse(name).unwrap();
            let digests = [store.put_entries(&name, "entries".into()).await.unwrap()];
            store.discard_entries(&name, &digests).await.unwrap();
            assert_eq!(store.entries(&name, &digests[0]).await.is_ok(), remains);
        }
    }
}

#[cfg(test)]
mod fuzz_tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    const SEGMENT: &str = r#"{"mark":{"created_at_ms":9,"cluster_version":16,"origin":{"cluster":"a","time_ms":9},
        "groups":[{"group":0,"term":1,"index":5}],"components":[]},"entries":[]}"#;

    proptest! {
        #[test]
        fn changed_or_renamed_segment_is_rejected(position in any::<Index>(), bits in 1..=u8::MAX) {
            let name = SegmentName::parse("9-1-a").unwrap();
            let mut content = format!("{}\n{SEGMENT}", Digest::of(SEGMENT.as_bytes())).into_bytes();
            prop_assert!(parse_segment(&name, &content).is_some());
            prop_assert!(parse_segment(&SegmentName::parse("8-1-a").unwrap(), &content).is_none());
            *position.get_mut(&mut content) ^= bits;
            prop_assert!(parse_segment(&name, &content).is_none());
        }
    }
}
