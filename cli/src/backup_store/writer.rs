//! Writes a new backup: first its pieces, several at a time, and then its name.

use std::collections::HashSet;
use std::io;

use bytes::Bytes;
use oprc_types::id::Digest;
use tokio::task::JoinSet;

use super::manifest::Manifest;
use super::store::{BackupStore, PIECES, TRANSFERS_MAX};
use crate::failure::Result;

/// A backup that is being written. If it is dropped, only pieces remain, which the next backup can
/// use.
pub(crate) struct BackupWriter {
    store: BackupStore,
    /// The pieces that were there at the start, and may be damaged. One listing spares a request
    /// for each new piece.
    unchecked: HashSet<String>,
    /// The pieces that are intact or being written.
    digests: HashSet<String>,
    writes: JoinSet<Result<()>>,
}

impl BackupWriter {
    pub(crate) async fn begin(store: &BackupStore) -> Result<Self> {
        Ok(Self {
            store: store.clone(),
            digests: HashSet::new(),
            unchecked: store.files.list(PIECES).await?.into_iter().collect(),
            writes: JoinSet::new(),
        })
    }

    /// A writer for other pieces of the same backup, whose writes do not wait for these. It must be
    /// [flushed](Self::flush) before the backup is finished.
    pub(crate) fn fork(&self) -> Self {
        Self {
            store: self.store.clone(),
            digests: self.digests.clone(),
            unchecked: self.unchecked.clone(),
            writes: JoinSet::new(),
        }
    }

    /// Waits until all pieces are stored.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        self.wait_for_writes(0).await
    }

    /// Whether the backup can refer to this piece without [`Self::put`]. A piece of an earlier
    /// backup is read once, to check it.
    pub(crate) async fn can_reuse(&mut self, digest: &str) -> bool {
        if self.unchecked.remove(digest) && self.store.is_intact(digest).await {
            self.digests.insert(digest.to_owned());
        }
        self.digests.contains(digest)
    }

    /// Begins to store a piece, unless it is intact already. Returns its digest.
    ///
    /// # Errors
    /// An earlier piece could not be stored.
    pub(crate) async fn put(&mut self, content: Bytes) -> Result<String> {
        let digest = Digest::of(&content).to_string();
        if !self.can_reuse(&digest).await {
            self.digests.insert(digest.clone());
            self.wait_for_writes(TRANSFERS_MAX - 1).await?;
            let files = self.store.files.clone();
            let file = format!("{PIECES}/{digest}");
            self.writes
                .spawn(async move { files.put(&file, content).await });
        }
        Ok(digest)
    }

    /// Waits until all pieces are stored, and only then makes the backup visible.
    pub(crate) async fn finish(mut self, name: &str, manifest: &Manifest) -> Result<()> {
        self.flush().await?;
        self.store.add(name, manifest).await
    }

    async fn wait_for_writes(&mut self, remaining: usize) -> Result<()> {
        while self.writes.len() > remaining
            && let Some(written) = self.writes.join_next().await
        {
            written.map_err(io::Error::from)??;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use futures::TryStreamExt as _;

    use oprc_types::version::ClusterVersion;

    use super::*;

    fn manifest() -> Manifest {
        let version = ClusterVersion::NEWEST;
        let text = format!(
            r#"{{ "cluster_version": {version}, "created_at_ms": 5, "origin": {{ "cluster": "a", "time_ms": 5 }}, "groups": [], "components": [] }}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[tokio::test]
    async fn more_pieces_than_transfers_are_written_and_read_in_order() {
        let temp = tempfile::tempdir().unwrap();
        let store = BackupStore::open(temp.path()).unwrap();
        let mut writer = BackupWriter::begin(&store).await.unwrap();
        let contents: Vec<Bytes> = (0..=TRANSFERS_MAX).map(|n| n.to_string().into()).collect();
        let mut digests = Vec::new();
        for content in &contents {
            digests.push(writer.put(content.clone()).await.unwrap());
            assert_eq!(writer.writes.len(), digests.len().min(TRANSFERS_MAX));
        }
        writer.finish("first", &manifest()).await.unwrap();
        let read: Vec<Bytes> = store.read_all(&digests).try_collect().await.unwrap();
        assert_eq!(read, contents);
    }

    #[tokio::test]
    async fn intact_piece_is_reused_and_damaged_one_is_written_again() {
        let temp = tempfile::tempdir().unwrap();
        let store = BackupStore::open(temp.path()).unwrap();
        let intact = store.put("intact".into()).await.unwrap();
        let damaged = store.put("damaged".into()).await.unwrap();
        fs::write(temp.path().join(PIECES).join(&damaged), "Damaged").unwrap();
        let mut writer = BackupWriter::begin(&store).await.unwrap();
        assert!(writer.can_reuse(&intact).await && !writer.fork().can_reuse(&damaged).await);
        writer.put("damaged".into()).await.unwrap();
        writer.flush().await.unwrap();
        assert_eq!(store.read(&damaged).await.unwrap(), "damaged");
    }

    #[tokio::test]
    async fn backup_with_a_piece_that_was_not_stored_is_not_visible() {
        let temp = tempfile::tempdir().unwrap();
        let store = BackupStore::open(temp.path()).unwrap();
        let mut writer = BackupWriter::begin(&store).await.unwrap();
        let obstacle = temp.path().join(PIECES).join(Digest::of(b"").to_string());
        fs::create_dir_all(obstacle).unwrap();
        writer.put(Bytes::new()).await.unwrap();
        writer.finish("first", &manifest()).await.unwrap_err();
        assert_eq!(store.names().await.unwrap(), Vec::<String>::new());
    }
}
