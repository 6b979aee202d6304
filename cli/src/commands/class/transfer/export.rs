//! `oprc class export`: writes the objects of a class in the order of their ids.
//!
//! A file gets its name when it is complete. Until then it is its own checkpoint: `--resume` cuts
//! it after the last whole object, and goes on with the next id.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures::{StreamExt as _, stream};
use oprc_gateway::documents::{Listing, ObjectSummary};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::PAGE_ITEMS_MAX;
use serde::Serialize;

use super::left_out::LeftOut;
use super::line::Line;
use super::reader::{read_object, send_retried};
use crate::arguments::address::class_path;
use crate::client::{Client, parse_json};
use crate::failure::{Failure, Result, cannot_create, cannot_read};
use crate::terminal::message;
use crate::terminal::output::{self, counted};

/// Objects that are read at the same time.
const CONCURRENT_OBJECTS: usize = 16;

/// `oprc class export`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class export Order orders.jsonl")]
pub(crate) struct ExportArgs {
    /// The class
    class: ClassName,
    /// The file to create or replace [default: standard output]
    file: Option<PathBuf>,
    /// Continue an interrupted export to this file
    #[arg(long, requires = "file")]
    resume: bool,
}

/// The whole objects at the start of an interrupted export.
#[derive(Default)]
struct Checkpoint {
    objects: u64,
    bytes: u64,
    /// Empty if there are none.
    last_id: String,
}

/// The result of an export.
#[derive(Serialize)]
struct Summary {
    /// The number of objects, with those before a checkpoint.
    exported: u64,
    left_out: LeftOut,
}

pub(crate) async fn run(client: &Client, args: ExportArgs) -> Result<()> {
    let class = &args.class;
    check_class(client, class).await?;
    let path = args.file.filter(|path| path != Path::new("-"));
    let mut summary = match &path {
        Some(path) => export_to_file(client, class, path, args.resume).await?,
        None => export(client, class, &Checkpoint::default(), io::stdout()).await?,
    };
    summary.left_out.count_work(client, class).await;

    if let Some(path) = &path {
        let objects = counted(summary.exported, "object");
        client.print(
            &summary,
            &format!("exported {objects} to {}", path.display()),
        )?;
    }
    // Also with `--output json`: an export to the standard output prints no summary.
    if let Some(warning) = summary.left_out.warning() {
        message::print(&warning);
    }
    Ok(())
}

async fn export_to_file(
    client: &Client,
    class: &ClassName,
    path: &Path,
    resume: bool,
) -> Result<Summary> {
    // The rename would replace a device, a pipe or a link, and not write to it.
    if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
        return Err(Failure::Usage(format!(
            "{} is not a regular file; leave it out, and redirect the standard output",
            path.display()
        )));
    }
    // With the class in its name, the export of another class cannot continue it.
    let partial = path.with_added_extension(format!("{class}.partial"));
    let name = partial.display();
    let file = File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(&partial)
        .map_err(cannot_create(&name))?;
    file.try_lock().map_err(|error| {
        Failure::operation(format!("another export may be using {name}"), error)
    })?;
    if let Ok(replaced) = path.metadata() {
        file.set_permissions(replaced.permissions())?;
    }

    let done = if resume {
        Checkpoint::find(BufReader::new(&file)).map_err(cannot_read(&name))?
    } else {
        Checkpoint::default()
    };
    file.set_len(done.bytes)?;
    let summary = export(client, class, &done, &file).await.inspect_err(|_| {
        client.note(&format!("note: --resume continues the export in {name}"));
    })?;

    file.sync_all()?;
    fs::rename(&partial, path).map_err(cannot_create(path.display()))?;
    Ok(summary)
}

/// Writes the objects that follow `done`.
async fn export(
    client: &Client,
    class: &ClassName,
    done: &Checkpoint,
    out: impl Write,
) -> Result<Summary> {
    let progress = output::step_progress("objects", 0);
    if !progress.is_hidden() {
        // The API counts only up to a limit, and ids are cheap to list.
        let mut pages = IdPages::First;
        while let Some(ids) = pages.read(client, class).await? {
            progress.inc_length(ids.len() as u64);
        }
    }

    let mut out = BufWriter::new(out);
    let mut exported = done.objects;
    let mut left_out = LeftOut::default();
    if done.objects > 0 {
        left_out.add_timers(None);
    }
    let mut pages = IdPages::First;
    while let Some(mut ids) = pages.read(client, class).await? {
        ids.retain(|id| id.as_str() > done.last_id.as_str());
        let reads = ids.iter().map(|id| read_object(client, class, id));
        let mut reads = stream::iter(reads).buffered(CONCURRENT_OBJECTS);
        while let Some(read) = reads.next().await {
            let Some(object) = read? else { continue };
            if object.lines.is_unfinished {
                return Err(Failure::Unsuccessful(
                    format!("{class}/{} is imported only in part", object.lines.id),
                    "repeat its import, or delete it",
                ));
            }
            object.lines.copy_to(&mut out)?;
            left_out.add_timers(object.timers);
            exported += 1;
            progress.set_position(exported);
        }
    }
    out.flush()?;

    // If the class was removed meanwhile, its last objects have only seemed to be deleted.
    check_class(client, class).await?;
    Ok(Summary { exported, left_out })
}

/// Fails unless the class exists and the caller may read its objects.
async fn check_class(client: &Client, class: &ClassName) -> Result<()> {
    let request = client.get(&class_path(class, &["objects"]));
    request.query("limit", [1]).send().await.map(drop)
}

/// A position in the listing of a class's objects.
enum IdPages {
    First,
    At(String),
    End,
}

impl IdPages {
    /// Reads the next ids; `None` at the end.
    async fn read(&mut self, client: &Client, class: &ClassName) -> Result<Option<Vec<ObjectId>>> {
        let cursor = match &*self {
            Self::First => None,
            Self::At(cursor) => Some(cursor.clone()),
            Self::End => return Ok(None),
        };
        let request = client
            .get(&class_path(class, &["objects"]))
            .query("limit", [PAGE_ITEMS_MAX])
            .query("cursor", cursor);
        let page: Listing<ObjectSummary> = parse_json(&send_retried(&request).await?.body)?;
        *self = page.next.map_or(Self::End, Self::At);

        let ids = page.items.iter().map(|object| ObjectId::parse(&object.id));
        ids.collect::<Result<_, _>>()
            .map(Some)
            .map_err(Failure::unexpected)
    }
}

impl Checkpoint {
    /// Reads up to the first line that is cut off or damaged.
    fn find(mut file: impl BufRead) -> io::Result<Self> {
        let mut done = Self::default();
        let mut bytes = 0;
        loop {
            let mut text = Vec::new();
            bytes += file.read_until(b'\n', &mut text)? as u64;
            let Some(Ok(line)) = text.strip_suffix(b"\n").map(Line::parse) else {
                return Ok(done);
            };
            if !line.more {
                done = Self {
                    objects: done.objects + 1,
                    bytes,
                    last_id: line.id,
                };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn export_that_is_cut_anywhere_resumes_after_its_last_whole_object() {
        let small = "{\"id\":\"a\",\"fields\":{}}\n";
        let first = "{\"id\":\"b\",\"more\":true,\"fields\":{}}\n";
        let last = "{\"id\":\"b\",\"part\":1,\"fields\":{}}\n";
        let file = [small, first, last].concat();
        for length in 0..=file.len() {
            let expected = match length {
                _ if length < small.len() => (0, 0, ""),
                _ if length < file.len() => (1, small.len(), "a"),
                _ => (2, file.len(), "b"),
            };
            let done = Checkpoint::find(&file.as_bytes()[..length]).unwrap();
            assert_eq!(
                (done.objects, done.bytes as usize, &*done.last_id),
                expected
            );
        }
    }
}
