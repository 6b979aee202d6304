//! `oprc backup create`: copies the states of all groups, and the components.

use std::collections::HashMap;
use std::path::PathBuf;
use std::{io, mem};

use bytes::Bytes;
use clap::Args;
use indicatif::HumanBytes;
use oprc_gateway::documents::{BackupDocument, GroupStateDocument, RestorePointDocument};
use oprc_types::clock::now_ms;
use oprc_types::id::Digest;
use tokio::task::JoinSet;

use super::report::{Stored, report};
use crate::arguments::past_time::PastTime;
use crate::backup_store::{
    BackupStore, BackupWriter, GroupState, Manifest, Origin, Piece, TRANSFERS_MAX,
};
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::terminal::output;

/// The header that says where the next piece begins. It is absent if the state or component ends
/// before this piece.
pub(super) const PIECE_END: &str = "oprc-piece-end";

/// The only argument of a command about all backups.
#[derive(Debug, Args)]
pub(crate) struct InLocation {
    /// Location of the backups: a directory, which is created if it does not exist, or a bucket as
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`
    pub(super) location: PathBuf,
}

/// The state of a group that a host keeps, without pieces at first.
struct GroupCopy {
    host: String,
    state: GroupState,
    is_complete: bool,
    /// The pieces of the backup before, by where they begin.
    known: HashMap<String, Piece>,
}

pub(super) async fn run(client: &Client, args: InLocation) -> Result<()> {
    let backup = BegunBackup::begin(client, &BackupStore::open(&args.location)?).await?;
    backup.finish(client).await
}

/// A backup whose states the hosts keep, and that is not copied yet.
pub(super) struct BegunBackup {
    number: u64,
    /// Without the pieces.
    pub(super) manifest: Manifest,
    groups: Vec<GroupCopy>,
    writer: BackupWriter,
}

impl BegunBackup {
    /// Makes the hosts keep their states.
    pub(super) async fn begin(client: &Client, dir: &BackupStore) -> Result<Self> {
        let created_at_ms = now_ms();
        let last = match dir.names().await?.pop() {
            Some(last) => dir.manifest(&last).await.ok(),
            None => None,
        };
        let before = last.into_iter().flat_map(|last| last.groups);
        let mut known: HashMap<_, _> = before.map(|group| (group.group, group.pieces)).collect();
        let writer = BackupWriter::begin(dir).await?;
        let BackupDocument {
            backup,
            restore_point,
        } = client.post(&["cluster", "backup"]).read().await?;
        let groups = restore_point.groups.iter().map(|group| GroupCopy {
            host: group.host.clone(),
            state: state_of(group),
            is_complete: false,
            known: by_begin(known.remove(&group.group).unwrap_or_default()),
        });
        Ok(Self {
            number: backup,
            groups: groups.collect(),
            manifest: manifest_of(restore_point, created_at_ms)?,
            writer,
        })
    }

    /// Copies the states and components, and prints the name of the backup.
    pub(super) async fn finish(mut self, client: &Client) -> Result<()> {
        let mut manifest = self.manifest;
        let of_components = self.writer.fork();
        // At the same time, because neither can wait long: hosts give up states that no client
        // reads, and delete unused components.
        tokio::try_join!(
            copy_states(client, &mut self.writer, self.number, &mut self.groups),
            copy_components(client, of_components, &manifest.components)
        )?;
        manifest.groups = self.groups.into_iter().map(|group| group.state).collect();
        let time = PastTime(manifest.created_at_ms);
        let name = time.to_string().replace([':', '.'], "-");
        self.writer.finish(&name, &manifest).await?;
        report(client, Stored::Backup, &manifest).await;
        let size = HumanBytes(manifest.bytes());
        output::line(&format!("created backup {name} with {size}"))
    }
}

/// Copies one piece of each group in turn, so that each host sees reads.
async fn copy_states(
    client: &Client,
    writer: &mut BackupWriter,
    backup: u64,
    groups: &mut [GroupCopy],
) -> Result<()> {
    while groups.iter().any(|group| !group.is_complete) {
        for group in groups.iter_mut().filter(|group| !group.is_complete) {
            copy_piece(client, writer, backup, group).await?;
        }
    }
    Ok(())
}

async fn copy_components(
    client: &Client,
    mut writer: BackupWriter,
    digests: &[String],
) -> Result<()> {
    let mut missing = Vec::new();
    for digest in digests {
        if !writer.can_reuse(digest).await {
            missing.push(digest.clone());
        }
    }
    // In tasks, so that no download runs into its timeout while the store is slow.
    let mut downloads = JoinSet::new();
    loop {
        while downloads.len() < TRANSFERS_MAX
            && let Some(digest) = missing.pop()
        {
            let client = client.clone();
            downloads.spawn(async move { download_component(&client, &digest).await });
        }
        let Some(component) = downloads.join_next().await else {
            return writer.flush().await;
        };
        writer.put(component.map_err(io::Error::from)??).await?;
    }
}

/// Copies the next piece of a group's state.
async fn copy_piece(
    client: &Client,
    writer: &mut BackupWriter,
    backup: u64,
    group: &mut GroupCopy,
) -> Result<()> {
    let after = group.state.pieces.last().map_or("", |last| &last.end);
    let known = match group.known.get(after) {
        Some(piece) if writer.can_reuse(&piece.digest).await => Some(piece),
        _ => None,
    };
    let response = client
        .get(&["cluster", "backup"])
        .query("backup", [backup])
        .query("host", [&group.host])
        .query("group", [group.state.group])
        .query("after", [after])
        .query("known", known.map(|piece| &piece.digest))
        .send()
        .await?;
    let piece = match (response.header(PIECE_END).map(str::to_owned), known) {
        (None, _) => {
            group.is_complete = true;
            return Ok(());
        }
        (Some(_), Some(known)) if response.body.is_empty() => known.clone(),
        (Some(end), _) => Piece {
            digest: writer.put(response.body.clone()).await?,
            end,
            bytes: response.body.len() as u64,
        },
    };
    group.state.pieces.push(piece);
    Ok(())
}

pub(super) async fn download_component(client: &Client, digest: &str) -> Result<Bytes> {
    let mut component = Vec::new();
    let mut after = "0".to_owned();
    loop {
        let request = client.get(&["cluster", "backup"]).query("after", [&after]);
        let response = request.query("component", [digest]).send().await?;
        component.extend_from_slice(&response.body);
        let Some(end) = response.header(PIECE_END).map(str::to_owned) else {
            break;
        };
        after = end;
    }
    if Digest::of(&component).to_string() == digest {
        return Ok(component.into());
    }
    Err(Failure::unexpected(format!(
        "component {digest} has another content"
    )))
}

fn by_begin(pieces: Vec<Piece>) -> HashMap<String, Piece> {
    let mut begin = String::new();
    pieces
        .into_iter()
        .map(|piece| (mem::replace(&mut begin, piece.end.clone()), piece))
        .collect()
}

/// The manifest of a restore point, without pieces.
///
/// # Errors
/// This program lacks the cluster's version, and so could leave out what a restore needs.
pub(super) fn manifest_of(
    restore_point: RestorePointDocument,
    created_at_ms: u64,
) -> Result<Manifest> {
    let manifest = Manifest {
        cluster_version: restore_point.cluster_version,
        created_at_ms,
        origin: Origin {
            cluster: restore_point.cluster,
            time_ms: restore_point.time_ms,
        },
        groups: restore_point.groups.iter().map(state_of).collect(),
        components: restore_point.components,
    };
    manifest.check_version("the cluster")?;
    Ok(manifest)
}

fn state_of(group: &GroupStateDocument) -> GroupState {
    GroupState {
        group: group.group,
        term: group.term,
        index: group.index,
        pieces: Vec::new(),
    }
}
