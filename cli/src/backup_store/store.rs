//! The backups of one location.
//!
//! | file | content |
//! | --- | --- |
//! | `backups/NAME` | the digest of the backup's manifest |
//! | `pieces/DIGEST` | a manifest, a component, or a part of a group's state |
//!
//! The name of a piece is the SHA-256 of its content. So backups share what has not changed between
//! them, and damage is always noticed.

use std::collections::HashSet;
use std::future::Future;
use std::io;
use std::path::Path;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use oprc_types::id::Digest;

use super::files::Files;
use super::manifest::Manifest;
use super::read_ahead::{ReadPosition, read_in_order};
use crate::failure::{Failure, Result};

const BACKUPS: &str = "backups";
pub(super) const PIECES: &str = "pieces";
/// Pieces that are read or written at the same time. An object store is slow for one request, and
/// fast for many.
pub(crate) const TRANSFERS_MAX: usize = 8;
/// Requests at the same time for files that are mostly small, such as those of the archive. Each
/// needs a connection, and macOS allows a process 256 open files by default.
pub(super) const REQUESTS_MAX: usize = 128;

/// The backups of one location.
#[derive(Clone)]
pub(crate) struct BackupStore {
    pub(crate) files: Files,
    /// Set by [`Self::read_ahead`] for each read that it starts.
    position: ReadPosition,
}

impl BackupStore {
    /// Opens a location as the command line names it. A directory is created with its first file.
    pub(crate) fn open(location: &Path) -> Result<Self> {
        Files::open(location).map(|files| Self {
            files,
            position: ReadPosition::default(),
        })
    }

    /// The content of a file; `None` if it does not exist.
    pub(super) async fn get(&self, file: &str) -> Result<Option<Bytes>> {
        self.files.get(file, &self.position).await
    }

    /// Like [`read_in_order`]. `read` must use the store that it is given, which limits the bytes
    /// that are read ahead.
    pub(super) fn read_ahead<I, T, F>(
        &self,
        concurrency: usize,
        items: impl IntoIterator<Item = I>,
        read: impl Fn(Self, I) -> F,
    ) -> impl Stream<Item = Result<T>> + Unpin
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        read_in_order(concurrency, items, move |position, item| {
            let files = self.files.clone();
            read(Self { files, position }, item)
        })
    }

    /// The names of all backups, oldest first. A new location has none.
    pub(crate) async fn names(&self) -> Result<Vec<String>> {
        let mut names = self.files.list(BACKUPS).await?;
        names.retain(|name| Path::new(name).extension().is_none());
        Ok(names)
    }

    /// The names of all backups, oldest first, for commands that read them.
    ///
    /// # Errors
    /// There are none, or the location cannot be read.
    pub(crate) async fn existing_names(&self) -> Result<Vec<String>> {
        let names = self.names().await?;
        if names.is_empty() {
            return Err(self.no_backups());
        }
        Ok(names)
    }

    fn no_backups(&self) -> Failure {
        Failure::Usage(format!(
            "{} has no backups; name the one of `oprc backup create`",
            self.files
        ))
    }

    /// The name of the newest backup.
    pub(crate) async fn newest(&self) -> Result<String> {
        self.names().await?.pop().ok_or_else(|| self.no_backups())
    }

    /// The name and the manifest of the backup with this name, or by default of the newest.
    pub(crate) async fn select(&self, name: Option<String>) -> Result<(String, Manifest)> {
        let name = match name {
            Some(name) => name,
            None => self.newest().await?,
        };
        let manifest = self.manifest(&name).await?;
        Ok((name, manifest))
    }

    /// The manifest of a backup.
    pub(crate) async fn manifest(&self, name: &str) -> Result<Manifest> {
        let file = format!("{BACKUPS}/{name}");
        let digest = self.get(&file).await?.ok_or_else(|| {
            Failure::Usage(format!(
                "{} has no backup {name}; `oprc backup ls` shows the names",
                self.files
            ))
        })?;
        let content = self.read(String::from_utf8_lossy(&digest).trim()).await?;
        let damaged = |_| Failure::DamagedBackup(self.files.full_name(&file));
        let manifest: Manifest = serde_json::from_slice(&content).map_err(damaged)?;
        manifest.check_version(&format!("the backup {name}"))?;
        Ok(manifest)
    }

    /// Reads the manifests of backups in order, each like [`Self::manifest`].
    pub(crate) fn manifests(
        &self,
        names: &[String],
    ) -> impl Stream<Item = Result<Manifest>> + Unpin {
        self.read_ahead(
            TRANSFERS_MAX,
            names.iter().cloned(),
            |store, name| async move { store.manifest(&name).await },
        )
    }

    /// Reads all pieces of a backup that are not in `intact`, and adds them to it. Fails with the
    /// first missing or damaged one.
    pub(crate) async fn verify(&self, name: &str, intact: &mut HashSet<String>) -> Result<()> {
        let manifest = self.manifest(name).await?;
        let unchecked: Vec<&String> = manifest
            .pieces()
            .map(|piece| &piece.digest)
            .chain(&manifest.components)
            .filter(|digest| !intact.contains(*digest))
            .collect();
        let mut pieces = self.read_all(unchecked.iter().copied());
        for &digest in &unchecked {
            pieces.try_next().await?;
            intact.insert(digest.clone());
        }
        Ok(())
    }

    /// Adds a backup. All its pieces must be stored.
    pub(crate) async fn add(&self, name: &str, manifest: &Manifest) -> Result<()> {
        let content = serde_json::to_vec(manifest).map_err(io::Error::from)?;
        let digest = self.put(content.into()).await?;
        let file = format!("{BACKUPS}/{name}");
        self.files.put(&file, digest.into()).await
    }

    /// Whether a piece is stored and intact. It is read for that. One that cannot be read counts as
    /// missing, so that it is written again.
    pub(crate) async fn is_intact(&self, digest: &str) -> bool {
        self.read(digest).await.is_ok()
    }

    /// Stores a piece, unless it is intact already. Returns its digest.
    pub(crate) async fn put(&self, content: Bytes) -> Result<String> {
        let digest = Digest::of(&content).to_string();
        if !self.is_intact(&digest).await {
            let file = format!("{PIECES}/{digest}");
            self.files.put(&file, content).await?;
        }
        Ok(digest)
    }

    /// Reads a piece.
    ///
    /// # Errors
    /// It is missing, or its content has changed.
    pub(crate) async fn read(&self, digest: &str) -> Result<Bytes> {
        let damaged = |file: &str| Failure::DamagedBackup(self.files.full_name(file));
        let file = piece_file(digest).ok_or_else(|| damaged(PIECES))?;
        let content = self.get(&file).await?;
        content
            .filter(|content| Digest::of(content).to_string() == digest)
            .ok_or_else(|| damaged(&file))
    }

    /// Reads pieces in order, each like [`Self::read`]. The next ones are read while the caller
    /// works.
    pub(crate) fn read_all<'d>(
        &self,
        digests: impl IntoIterator<Item = &'d String>,
    ) -> impl Stream<Item = Result<Bytes>> + Unpin {
        self.read_ahead(
            TRANSFERS_MAX,
            digests.into_iter().cloned(),
            |store, digest| async move { store.read(&digest).await },
        )
    }
}

/// The file of a piece. `None` if the text is not a digest: a manifest must not name other files,
/// such as `/dev/zero`.
fn piece_file(digest: &str) -> Option<String> {
    let is_digest = digest.parse::<Digest>().is_ok();
    is_digest.then(|| format!("{PIECES}/{digest}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::super::manifest::{GroupState, Piece};
    use super::*;

    #[tokio::test]
    async fn changed_and_missing_pieces_are_noticed() {
        let temp = tempfile::tempdir().unwrap();
        let dir = BackupStore::open(temp.path()).unwrap();
        let digest = dir.put(Bytes::from_static(b"content")).await.unwrap();
        assert_eq!(
            dir.put(Bytes::from_static(b"content")).await.unwrap(),
            digest
        );
        assert_eq!(dir.read(&digest).await.unwrap(), "content");
        let file = temp.path().join(PIECES).join(&digest);
        for damage in [Some("Content"), Some(""), None] {
            match damage {
                Some(content) => fs::write(&file, content).unwrap(),
                None => fs::remove_file(&file).unwrap(),
            }
            assert!(
                matches!(dir.read(&digest).await, Err(Failure::DamagedBackup(_))),
                "{damage:?}"
            );
        }
    }

    #[tokio::test]
    async fn directory_without_backups_is_named() {
        let temp = tempfile::tempdir().unwrap();
        let new = temp.path().join("new");
        assert_eq!(
            BackupStore::open(&new).unwrap().names().await.unwrap(),
            Vec::<String>::new()
        );
        for dir in [temp.path().to_owned(), new] {
            let backups = BackupStore::open(&dir).unwrap();
            for error in [
                backups.existing_names().await.unwrap_err(),
                backups.newest().await.unwrap_err(),
            ] {
                let expected = format!("the directory {} has no backups", dir.display());
                assert!(error.to_string().contains(&expected), "{error}");
            }
        }
    }

    #[tokio::test]
    async fn backups_are_listed_by_name_without_unfinished_ones() {
        let temp = tempfile::tempdir().unwrap();
        let dir = BackupStore::open(temp.path()).unwrap();
        let components = vec!["c".to_owned()];
        let manifest = Manifest {
            cluster_version: oprc_types::version::ClusterVersion::NEWEST.0,
            created_at_ms: 5,
            origin: crate::backup_store::Origin {
                cluster: "a".to_owned(),
                time_ms: 5,
            },
            groups: Vec::new(),
            components,
        };
        for name in ["2026-02", "2026-01"] {
            dir.add(name, &manifest).await.unwrap();
        }
        fs::write(temp.path().join(BACKUPS).join("2026-03.new"), "").unwrap();
        assert_eq!(dir.names().await.unwrap(), ["2026-01", "2026-02"]);
        assert_eq!(dir.newest().await.unwrap(), "2026-02");
        assert_eq!(dir.manifest("2026-01").await.unwrap().components, ["c"]);
        let newer = Manifest {
            cluster_version: oprc_types::version::ClusterVersion::NEWEST.0 + 1,
            ..manifest
        };
        dir.add("2026-04", &newer).await.unwrap();
        assert!(matches!(
            dir.manifest("2026-04").await,
            Err(Failure::Usage(_))
        ));
    }

    #[tokio::test]
    async fn file_outside_the_pieces_is_not_a_piece() {
        let temp = tempfile::tempdir().unwrap();
        let dir = BackupStore::open(temp.path()).unwrap();
        fs::write(temp.path().join("other"), "").unwrap();
        dir.put(Bytes::new()).await.unwrap();
        assert!(!dir.is_intact("../other").await);
        // an attempt to read this directory would fail in another way
        assert!(matches!(
            dir.read("../pieces").await,
            Err(Failure::DamagedBackup(_))
        ));
    }

    mod fuzz_tests {
        use oprc_types::id::GroupId;
        use proptest::prelude::*;
        use proptest::sample::Index;

        use super::*;

        /// Manifests with any digests and sizes, some of them with a changed byte.
        fn manifest() -> impl Strategy<Value = Vec<u8>> {
            let digest = prop_oneof![
                Just(Digest::of(b"").to_string()),
                "(/|\\.\\./|dev/zero|a){0,3}"
            ];
            let piece =
                (digest, prop_oneof![0..5_u64, Just(u64::MAX)]).prop_map(|(digest, bytes)| Piece {
                    digest,
                    end: "AQ".to_owned(),
                    bytes,
                });
            let change = prop::option::of((any::<Index>(), any::<u8>()));
            (prop::collection::vec(piece, 0..4), change).prop_map(|(pieces, change)| {
                let components = pieces.iter().map(|piece| piece.digest.clone()).collect();
                let groups = vec![GroupState {
                    group: GroupId(1),
                    term: 2,
                    index: 3,
                    pieces,
                }];
                let manifest = Manifest {
                    cluster_version: oprc_types::version::ClusterVersion::NEWEST.0,
                    created_at_ms: 5,
                    origin: crate::backup_store::Origin {
                        cluster: "a".to_owned(),
                        time_ms: 5,
                    },
                    groups,
                    components,
                };
                let mut bytes = serde_json::to_vec(&manifest).unwrap();
                if let Some((position, byte)) = change {
                    *position.get_mut(&mut bytes) = byte;
                }
                bytes
            })
        }

        proptest! {
            #[test]
            fn manifest_has_a_size_and_names_only_pieces(text in manifest()) {
                let Ok(manifest) = serde_json::from_slice::<Manifest>(&text) else { return Ok(()) };
                prop_assert!(manifest.pieces().all(|piece| piece.bytes <= manifest.bytes()));
                let digests = manifest.pieces().map(|piece| &piece.digest).chain(&manifest.components);
                for file in digests.filter_map(|digest| piece_file(digest)) {
                    let path = Path::new(&file);
                    prop_assert_eq!(path.parent(), Some(Path::new(PIECES)));
                    prop_assert!(path.file_name().is_some());
                }
            }
        }
    }
}
