//! `oprc backup restore-objects` and `oprc backup rewind`: write objects of a backup into a running
//! cluster, as a client would.

use std::path::PathBuf;

use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_odgm::ObjectPart;
use oprc_types::catalog::STATE_VERSION_FIELD;
use oprc_types::id::ClassName;
use serde::Serialize;

use super::point_in_time::{BackupChoice, SelectedBackup};
use super::stored_objects::read_objects;
use crate::arguments::address::Address;
use crate::arguments::past_time::PastTime;
use crate::client::Client;
use crate::commands::class::describe::read_class;
use crate::commands::objects::parts::{Batch, Part, PartEffect, concerns_all_objects};
use crate::failure::{Failure, Result};
use crate::terminal::message;
use crate::terminal::output::counted;

/// Objects that are written at the same time.
const CONCURRENT_OBJECTS: usize = 16;

/// `oprc backup restore-objects`.
#[derive(Debug, Args)]
pub(crate) struct RestoreObjectsArgs {
    #[command(flatten)]
    source: BackupChoice,
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,

    /// Replace existing objects with the objects in the backup
    #[arg(long)]
    pub(crate) overwrite: bool,
    #[command(flatten)]
    writes: WriteOptions,
}

/// `oprc backup rewind`.
#[derive(Debug, Args)]
pub(crate) struct RewindArgs {
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]")]
    address: Address,
    /// The time, such as 2026-12-01T14:05:00Z or '10m ago'
    #[arg(long, value_name = "TIME")]
    to: PastTime,
    /// Location of the backups and their archive
    #[arg(long, value_name = "LOCATION")]
    backups: PathBuf,
    #[command(flatten)]
    writes: WriteOptions,
}

/// The flags that both commands have.
#[derive(Debug, Args)]
struct WriteOptions {
    /// Write values that do not fit the state that the class declares now
    #[arg(long)]
    force: bool,
    /// Fire the triggers of the class for the restored fields, which repeats their effects
    #[arg(long)]
    fire_triggers: bool,
}

/// Writes objects of one class.
struct ObjectWriter {
    client: Client,
    class: ClassName,
    overwrite: bool,
    batch: Batch,
    /// The class has a state version above 1, so each write must say which one its values have.
    needs_state_version: bool,

    /// Of the object that was written last. Its next part may follow, so it is not counted yet.
    last: Option<Progress>,
    counts: Counts,
}

/// What has become of the parts of an object so far.
#[derive(Clone)]
enum Progress {
    /// With the `ETag` after the last part.
    Written(String),
    /// It existed, and was not changed.
    Existing,
    /// The error was printed.
    Failed,
}

/// What has become of the objects.
#[derive(Debug, Default, Serialize)]
struct Counts {
    restored: u64,
    /// They existed, and were not changed.
    existing: u64,
    failed: u64,
    /// The timers that the restored objects have in the backup, and that are not restored.
    left_out_timers: u64,
}

impl Counts {
    fn add(&mut self, object: Option<&Progress>) {
        match object {
            Some(Progress::Written(_)) => self.restored += 1,
            Some(Progress::Existing) => self.existing += 1,
            Some(Progress::Failed) => self.failed += 1,
            None => {}
        }
    }
}

pub(super) async fn run(client: &Client, args: RestoreObjectsArgs) -> Result<()> {
    let selected = SelectedBackup::unambiguous(args.source).await?;
    let title = format!("restore of {} from {}", args.address, selected.title);
    let (address, writes) = (&args.address, &args.writes);
    restore(client, &selected, address, args.overwrite, &title, writes).await
}

pub(super) async fn rewind(client: &Client, args: RewindArgs) -> Result<()> {
    let selected = SelectedBackup::open(&args.backups, None, Some(args.to)).await?;
    let title = format!("rewind of {} to {}", args.address, selected.title);
    restore(client, &selected, &args.address, true, &title, &args.writes).await
}

/// `title` names the command in the audit log.
async fn restore(
    client: &Client,
    from: &SelectedBackup,
    address: &Address,
    overwrite: bool,
    title: &str,
    options: &WriteOptions,
) -> Result<()> {
    let class = read_class(client, &address.class).await?;
    let mut batch = Batch::new(title, options.force);
    if !class.trigger_fields.is_empty() && !options.fire_triggers {
        batch.skips_triggers = true;
        client.note(&format!(
            "note: the triggers on the fields {} do not fire without --fire-triggers",
            class.trigger_fields.join(", ")
        ));
    }
    let mut writer = ObjectWriter {
        client: client.clone(),
        class: address.class.clone(),
        overwrite,
        batch,
        needs_state_version: class.state_version > Some(1),
        last: None,
        counts: Counts::default(),
    };
    read_objects(from, address, async |parts| writer.write(&parts).await).await?;
    let mut counts = writer.counts;
    counts.add(writer.last.as_ref());
    let objects = counted(counts.restored, "object");
    client.print(&counts, &format!("restored {objects} from {}", from.title))?;
    if counts.left_out_timers > 0 {
        client.note(&format!(
            "warning: the restore leaves out {} of these objects\n\
             hint: only `oprc backup restore` restores timers, into a new cluster",
            counted(counts.left_out_timers, "timer")
        ));
    }
    let existing = counts.existing;
    let unchanged = Failure::Unsuccessful(
        format!("{existing} objects exist already, and were not changed"),
        "--overwrite replaces them with the objects in the backup",
    );
    match (counts.failed, existing) {
        (0, 0) => return Ok(()),
        (0, _) => return Err(unchanged),
        (_, 0) => {}
        _ => message::failure(&unchanged, client.prints_json),
    }
    Err(Failure::Unsuccessful(
        format!("{} of the objects could not be restored", counts.failed),
        "remove the causes of the errors above, then restore each of these objects with --overwrite",
    ))
}

impl ObjectWriter {
    /// Writes parts of objects, which follow those of the call before.
    async fn write(&mut self, parts: &[ObjectPart]) -> Result<()> {
        let objects: Vec<&[ObjectPart]> = parts.chunk_by(|_, next| !next.is_first).collect();
        let writes: Vec<_> = objects
            .iter()
            .map(|parts| self.write_object(parts))
            .collect();
        let written: Vec<Option<Progress>> = stream::iter(writes)
            .buffered(CONCURRENT_OBJECTS)
            .try_collect()
            .await?;
        for (parts, progress) in objects.iter().zip(written) {
            if parts.first().is_some_and(|part| part.is_first) {
                self.counts.add(self.last.as_ref());
            }
            if matches!(progress, Some(Progress::Written(_))) {
                self.counts.left_out_timers += parts.iter().map(|part| part.timers).sum::<u64>();
            }
            self.last = progress;
        }
        Ok(())
    }

    /// Writes consecutive parts of one object. Prints a failure that may concern only this object,
    /// and skips its other parts.
    async fn write_object(&self, parts: &[ObjectPart]) -> Result<Option<Progress>> {
        let mut progress = self.last.clone();
        for part in parts {
            let etag = match &progress {
                _ if part.is_first => None,
                Some(Progress::Written(etag)) => Some(etag.clone()),
                _ => break,
            };
            progress = Some(match self.write_part(part, etag).await {
                Ok(written) => written,
                Err(failure) if concerns_all_objects(&failure) => return Err(failure),
                Err(failure) => {
                    let object = format!("{}/{}", self.class.as_str(), part.object.as_str());
                    let operation = if part.is_first {
                        format!("cannot restore {object}")
                    } else {
                        format!("{object} is restored only in part")
                    };
                    message::failure(
                        &Failure::operation(operation, failure),
                        self.client.prints_json,
                    );
                    Progress::Failed
                }
            });
        }
        Ok(progress)
    }

    /// Writes one part. `etag` is that after the part before; `None` for the first part.
    async fn write_part(&self, part: &ObjectPart, etag: Option<String>) -> Result<Progress> {
        let effect = match etag {
            Some(etag) => PartEffect::Extend(etag),
            None if self.overwrite => PartEffect::Replace(None),
            None => PartEffect::Create,
        };
        let mut body = Part::default();
        body.was_stored = true;
        for field in &part.fields {
            let expires_at_ms = part.expires_at_ms.get(&field.key).copied();
            body.set(&field.key, &field.value, expires_at_ms);
        }
        if self.needs_state_version {
            let version = part.state_version.to_string();
            body.set(STATE_VERSION_FIELD, version.as_bytes(), None);
        }

        let request = body.into_request(
            &self.client,
            &self.class,
            &part.object,
            &effect,
            &self.batch,
        );
        match request.send().await {
            Ok(response) => response.etag().map(Progress::Written),
            Err(failure) if part.is_first && failure.code() == "version-mismatch" => {
                Ok(Progress::Existing)
            }
            Err(failure) => Err(failure),
        }
    }
}
