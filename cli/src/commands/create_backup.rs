//! `oprc backup create`: copies the states of all logs, and the components.

use std::collections::HashMap;
use std::{io, mem};

use bytes::Bytes;
use indicatif::HumanBytes;
use oprc_types::clock::now_ms;
use oprc_types::id::Digest;
use reqwest::Method;
use serde::Deserialize;
use tokio::task::JoinSet;

use crate::args::CreateBackupArgs;
use crate::backup_store::{
    BackupStore, BackupWriter, LogState, Manifest, Origin, Piece, TRANSFERS_MAX,
};
use crate::client::{Client, Response};
use crate::failure::Failure;
use crate::output;
use crate::past_time::PastTime;

/// The states that the hosts keep.
#[derive(Debug, Deserialize)]
struct KeptStates {
    backup: u64,
    #[serde(flatten)]
    origin: Origin,
    cluster_version: u32,
    logs: Vec<LogCopy>,
    components: Vec<String>,
}

/// The state of a log that a host keeps, without pieces at first.
#[derive(Debug, Deserialize)]
struct LogCopy {
    host: String,
    #[serde(flatten)]
    state: LogState,
    #[serde(skip)]
    is_complete: bool,
    /// The pieces of the backup before, by where they begin.
    #[serde(skip)]
    known: HashMap<String, Piece>,
}

pub(super) async fn run(args: CreateBackupArgs) -> Result<(), Failure> {
    let dir = BackupStore::open(&args.dir)?;
    let client = Client::new(&args.client)?;
    BegunBackup::begin(&client, &dir)
        .await?
        .finish(&client)
        .await
}

/// A backup whose states the hosts keep, and that is not copied yet.
pub(super) struct BegunBackup {
    created_at_ms: u64,
    kept: KeptStates,
    writer: BackupWriter,
}

impl BegunBackup {
    /// Makes the hosts keep their states.
    pub(super) async fn begin(client: &Client, dir: &BackupStore) -> Result<Self, Failure> {
        let created_at_ms = now_ms();
        let last = match dir.names().await?.pop() {
            Some(last) => dir.manifest(&last).await.ok(),
            None => None,
        };
        let mut known: HashMap<u64, HashMap<String, Piece>> = last
            .into_iter()
            .flat_map(|last| last.logs)
            .map(|log| (log.log, by_begin(log.pieces)))
            .collect();
        let writer = BackupWriter::begin(dir).await?;
        let response = client
            .send(client.request(Method::POST, &["cluster", "backup"]))
            .await?;
        let mut kept: KeptStates = client.parse(&response.body)?;
        for log in &mut kept.logs {
            log.known = known.remove(&log.state.log).unwrap_or_default();
        }
        Ok(Self {
            created_at_ms,
            kept,
            writer,
        })
    }

    /// The manifest, without the pieces.
    pub(super) fn manifest(&self) -> Manifest {
        let kept = &self.kept;
        Manifest {
            cluster_version: kept.cluster_version,
            created_at_ms: self.created_at_ms,
            origin: kept.origin.clone(),
            logs: kept.logs.iter().map(|log| log.state.clone()).collect(),
            components: kept.components.clone(),
        }
    }

    /// Copies the states and components, and prints the name of the backup.
    pub(super) async fn finish(self, client: &Client) -> Result<(), Failure> {
        let mut manifest = self.manifest();
        let KeptStates {
            backup, mut logs, ..
        } = self.kept;
        let mut writer = self.writer;
        let of_components = writer.fork();
        // At the same time, because neither can wait long: hosts give up states that no client reads, and delete unused components.
        tokio::try_join!(
            copy_states(client, &mut writer, backup, &mut logs),
            copy_components(client, of_components, &manifest.components),
        )?;
        manifest.logs = logs.into_iter().map(|log| log.state).collect();
        let name = PastTime(self.created_at_ms)
            .to_string()
            .replace([':', '.'], "-");
        writer.finish(&name, &manifest).await?;
        output::line(&format!("created backup {name} with {}", size(&manifest)))
    }
}

/// Copies one piece of each log in turn, so that each host sees reads.
async fn copy_states(
    client: &Client,
    writer: &mut BackupWriter,
    backup: u64,
    logs: &mut [LogCopy],
) -> Result<(), Failure> {
    while logs.iter().any(|log| !log.is_complete) {
        for log in logs.iter_mut().filter(|log| !log.is_complete) {
            copy_piece(client, writer, backup, log).await?;
        }
    }
    Ok(())
}

async fn copy_components(
    client: &Client,
    mut writer: BackupWriter,
    digests: &[String],
) -> Result<(), Failure> {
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

/// Copies the next piece of a log's state.
async fn copy_piece(
    client: &Client,
    writer: &mut BackupWriter,
    backup: u64,
    log: &mut LogCopy,
) -> Result<(), Failure> {
    let after = log
        .state
        .pieces
        .last()
        .map_or("", |piece| piece.end.as_str());
    let known = match log.known.get(after) {
        Some(piece) if writer.can_reuse(&piece.digest).await => Some(piece),
        _ => None,
    };
    let backup = backup.to_string();
    let number = log.state.log.to_string();
    let mut query = vec![
        ("backup", backup.as_str()),
        ("host", log.host.as_str()),
        ("log", number.as_str()),
        ("after", after),
    ];
    query.extend(known.map(|piece| ("known", piece.digest.as_str())));
    let response = client.get(&["cluster", "backup"], &query).await?;
    let piece = match (piece_end(&response), known) {
        (None, _) => {
            log.is_complete = true;
            return Ok(());
        }
        (Some(_), Some(known)) if response.body.is_empty() => known.clone(),
        (Some(end), _) => Piece {
            digest: writer.put(response.body.clone()).await?,
            end,
            bytes: response.body.len() as u64,
        },
    };
    log.state.pieces.push(piece);
    Ok(())
}

pub(super) async fn download_component(client: &Client, digest: &str) -> Result<Bytes, Failure> {
    let mut component = Vec::new();
    let mut after = "0".to_owned();
    loop {
        let response = client
            .get(
                &["cluster", "backup"],
                &[("component", digest), ("after", after.as_str())],
            )
            .await?;
        component.extend_from_slice(&response.body);
        let Some(end) = piece_end(&response) else {
            break;
        };
        after = end;
    }
    if Digest::of(&component).to_string() == digest {
        return Ok(component.into());
    }
    Err(client.unexpected_response(&format!("component {digest} has another content")))
}

/// Where the next piece begins. `None` if the state or component ends before this piece.
pub(super) fn piece_end(response: &Response) -> Option<String> {
    Some(
        response
            .headers
            .get("oprc-piece-end")?
            .to_str()
            .ok()?
            .to_owned(),
    )
}

fn by_begin(pieces: Vec<Piece>) -> HashMap<String, Piece> {
    let mut begin = String::new();
    pieces
        .into_iter()
        .map(|piece| (mem::replace(&mut begin, piece.end.clone()), piece))
        .collect()
}

pub(super) fn size(manifest: &Manifest) -> HumanBytes {
    HumanBytes(manifest.bytes())
}
