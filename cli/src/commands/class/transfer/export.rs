//! `oprc class export`: writes the objects of a class in the order of their ids.
//!
//! The server sends most objects in pages of finished lines. It only names the other objects, such
//! as large ones, and the export reads their fields page by page.
//!
//! A file gets its name when it is complete. Until then it is its own checkpoint: `--resume` cuts
//! it after the last whole object, and goes on with the next id.
//!
//! The columns of a table are known only at the end. So its checkpoint has JSON Lines too, which
//! are then converted.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures::{StreamExt as _, stream};
use oprc_gateway::documents::{ExportListing, ExportRequest};
use oprc_types::id::ClassName;
use oprc_types::limits::{KIB, MIB};
use serde::Serialize;

use super::format::FileFormat;
use super::left_out::LeftOut;
use super::line::{Line, ObjectLines};
use super::selection::{id_to_read, name_suffix, read_match, still_matching};
use super::table::{DeclaredState, OBJECT_BYTES_MAX, write_table};
use crate::arguments::address::class_path;
use crate::client::{ClassProgress, Client, STEP_RETRY_TIME, is_passing, parse_json, retried};
use crate::commands::class::describe::read_class;
use crate::commands::selection::{Selection, SelectionArgs};
use crate::failure::{Failure, Result, cannot_create, cannot_read};
use crate::terminal::message;
use crate::terminal::output::counted;

/// Objects without a line in their page that are read at the same time.
const CONCURRENT_OBJECTS: usize = 16;
/// Size of the buffer of the output.
const BUFFER_BYTES: usize = 256 * KIB;

/// `oprc class export`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class export Order orders.jsonl\n  oprc class export Order open.csv --where status=open"
)]
pub(crate) struct ExportArgs {
    /// The class
    class: ClassName,
    /// The file to create or replace [default: standard output]
    file: Option<PathBuf>,
    /// Continue an interrupted export to this file
    #[arg(long, requires = "file")]
    resume: bool,
    /// The format [default: by the extension of the file, or jsonl]
    #[arg(long)]
    format: Option<FileFormat>,
    #[command(flatten)]
    selection: SelectionArgs,
}

/// A running export.
struct Export<'a> {
    client: &'a Client,
    class: &'a ClassName,
    /// Changes when the class is purged or restored.
    identity: Option<String>,
    selection: Selection<'a>,
    /// The delimiter and the declared state, if the export is a table.
    table: Option<(u8, DeclaredState)>,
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
    /// What a spreadsheet will not show.
    #[serde(skip)]
    warnings: Vec<String>,
}

pub(crate) async fn run(client: &Client, args: ExportArgs) -> Result<()> {
    let class = &args.class;
    let path = args.file.filter(|path| path != Path::new("-"));
    let format = match (args.format, &path) {
        (Some(stated), _) => stated,
        (None, Some(path)) => FileFormat::of_export(path)?,
        (None, None) => FileFormat::Jsonl,
    };
    check_class(client, class).await?;
    let deployed = read_class(client, class).await?;
    let table = format.delimiter().map(|delimiter| {
        let schema = deployed.state_schema.as_deref();
        (
            delimiter,
            DeclaredState::new(deployed.state_version, schema),
        )
    });
    let export = Export {
        client,
        class,
        identity: deployed.identity,
        selection: Selection::new(client, class, &args.selection),
        table,
    };
    let mut summary = match &path {
        Some(path) => export.write_file(path, args.resume).await?,
        None => export.write_standard_output().await?,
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
    for warning in summary.warnings.iter().chain(&summary.left_out.warning()) {
        message::print(warning);
    }
    Ok(())
}

impl Export<'_> {
    async fn write_standard_output(&self) -> Result<Summary> {
        let start = Checkpoint::default();
        let Some((delimiter, state)) = &self.table else {
            return self.write_lines(&start, io::stdout()).await;
        };
        let lines = tempfile::tempfile().map_err(cannot_create("a temporary file"))?;
        let mut summary = self.write_lines(&start, &lines).await?;
        summary.warnings = write_table(BufReader::new(lines), state, *delimiter, io::stdout())?;
        Ok(summary)
    }

    async fn write_file(&self, path: &Path, resume: bool) -> Result<Summary> {
        // The rename would replace a device, a pipe or a link, and not write to it.
        if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return Err(Failure::Usage(format!(
                "{} is not a regular file; leave it out, and redirect the standard output",
                path.display()
            )));
        }
        // The name keeps an export of another class or with other conditions from continuing it.
        let suffix = name_suffix(&self.selection, self.identity.as_deref());
        let partial = path.with_added_extension(format!("{}.{suffix}.partial", self.class));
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
        if resume && done.objects == 0 {
            let note = "note: the export begins anew, because no partial file has objects of this \
                        class with these conditions";
            self.client.note(note);
        }
        file.set_len(done.bytes)?;
        let written = self.write_lines(&done, &file).await;
        if written.is_err() && file.metadata()?.len() == 0 {
            fs::remove_file(&partial)?;
        } else if written.is_err() {
            let note = format!("note: --resume continues the export in {name}");
            self.client.note(&note);
        }
        let mut summary = written?;

        let Some((delimiter, state)) = &self.table else {
            file.sync_all()?;
            fs::rename(&partial, path).map_err(cannot_create(path.display()))?;
            return Ok(summary);
        };
        let converted = partial.with_added_extension("table");
        let table = File::create(&converted).map_err(cannot_create(converted.display()))?;
        table.set_permissions(file.metadata()?.permissions())?;
        summary.warnings = write_table(BufReader::new(&file), state, *delimiter, &table)?;
        table.sync_all()?;
        fs::rename(&converted, path).map_err(cannot_create(path.display()))?;
        fs::remove_file(&partial)?;
        Ok(summary)
    }

    /// Writes the objects that follow `done`, as JSON Lines.
    async fn write_lines(&self, done: &Checkpoint, out: impl Write) -> Result<Summary> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
        let mut summary = Summary {
            exported: done.objects,
            left_out: LeftOut::default(),
            warnings: Vec::new(),
        };
        if done.objects > 0 {
            summary.left_out.add_timers(None);
        }

        if self.selection.has_conditions() {
            let mut walk = self.selection.walk_after(&done.last_id);
            while let Some(items) = walk.next_items().await? {
                let mut has_more = !items.is_empty();
                let mut request = ExportRequest {
                    after_id: None,
                    versions: Some(items.into_iter().map(|it| (it.id, it.version)).collect()),
                };
                while has_more {
                    has_more = self
                        .write_page(&mut request, &mut out, &mut summary)
                        .await?;
                }
            }
        } else {
            let mut progress = ClassProgress::new(self.client, self.class);
            progress.begin_after(&done.last_id);
            let mut has_more = true;
            let mut request = ExportRequest {
                after_id: Some(done.last_id.clone()),
                versions: None,
            };
            while has_more {
                has_more = self
                    .write_page(&mut request, &mut out, &mut summary)
                    .await?;
                progress
                    .show(summary.exported - done.objects, !has_more)
                    .await?;
            }
        }
        out.flush()?;

        // If the class was removed meanwhile, its last objects have only seemed to be deleted.
        if read_class(self.client, self.class).await?.identity != self.identity {
            return Err(Failure::Unsuccessful(
                format!("{} was purged or restored during the export", self.class),
                "repeat the export, which then begins anew",
            ));
        }
        Ok(summary)
    }

    /// Writes the objects of one page, and lets `request` name the next page. Returns whether there
    /// is one.
    async fn write_page(
        &self,
        request: &mut ExportRequest,
        out: &mut impl Write,
        summary: &mut Summary,
    ) -> Result<bool> {
        let post = self.client.post(&class_path(self.class, &["export"]));
        let post = post.json(&*request);
        let response = retried(STEP_RETRY_TIME, is_passing, || post.send()).await?;
        let page: ExportListing<'_> = parse_json(&response.body)?;

        let confirmed = match &request.versions {
            Some(versions) => Some(still_matching(&self.selection, versions).await?),
            None => None,
        };
        let unread = page.items.iter();
        let unread = unread.map(|item| id_to_read(item, confirmed.as_ref()));
        let unread: Vec<Option<String>> = unread.collect::<Result<_>>()?;
        let reads = (unread.iter().flatten()).map(|id| read_match(&self.selection, id));
        let mut reads = stream::iter(reads).buffered(CONCURRENT_OBJECTS);

        for (item, id) in page.items.iter().zip(&unread) {
            if id.is_none() {
                out.write_all(item.get().as_bytes())?;
                out.write_all(b"\n")?;
            } else if let Some(object) = reads.next().await.transpose()?.flatten() {
                self.check_object(&object.lines)?;
                object.lines.copy_to(out)?;
                summary.left_out.add_timers(object.timers);
            } else {
                continue;
            }
            summary.exported += 1;
        }
        drop(reads);
        summary.left_out.add_timers(Some(page.timers));
        request.after_id = page.next;
        Ok(request.after_id.is_some())
    }

    /// Fails for an object that the export cannot contain. A page has no line for such an object.
    fn check_object(&self, lines: &ObjectLines) -> Result<()> {
        let (class, id) = (self.class, &lines.id);
        if lines.is_unfinished {
            return Err(Failure::Unsuccessful(
                format!("{class}/{id} is imported only in part"),
                "repeat its import, or delete it",
            ));
        }
        if self.table.is_some() && lines.bytes > OBJECT_BYTES_MAX {
            let mib = OBJECT_BYTES_MAX / MIB;
            return Err(Failure::Unsuccessful(
                format!("{class}/{id} has more than {mib} MiB, which a row cannot hold"),
                "export to a .jsonl file, or leave the object out with --where",
            ));
        }
        Ok(())
    }
}

/// Fails unless the class exists and the caller may read its objects.
async fn check_class(client: &Client, class: &ClassName) -> Result<()> {
    let request = client.get(&class_path(class, &["objects"]));
    request.query("limit", [1]).send().await.map(drop)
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
