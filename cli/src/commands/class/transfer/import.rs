//! `oprc class import`: reads a batch of objects, writes them concurrently, and reports in the
//! order of the lines.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;
use oprc_types::id::ClassName;
use oprc_types::limits::MIB;
use serde::Serialize;

use super::input::{Entry, Input};
use super::line::ObjectLines;
use super::writer::{Outcome, Writer};
use crate::client::Client;
use crate::commands::class::describe::read_class;
use crate::commands::objects::parts::Batch;
use crate::failure::{Failure, Result, cannot_read};
use crate::terminal::message;
use crate::terminal::output::{self, counted};

/// Objects that are written at the same time. Their commits share log entries and fsyncs.
const CONCURRENT_OBJECTS: usize = 64;
/// A batch ends at this number of objects, or at this size. Together they bound the memory.
const BATCH_OBJECTS_MAX: usize = 1_024;
const BATCH_BYTES_MAX: usize = 4 * MIB;

/// `oprc class import`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class import Order orders.jsonl")]
pub(crate) struct ImportArgs {
    /// The class
    class: ClassName,
    /// The file; - for standard input
    file: PathBuf,
    /// Replace objects that exist
    #[arg(long)]
    overwrite: bool,
    /// Skip the lines before this one, which an interrupted import has finished
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    from_line: u64,
    /// Import although the class has triggers on fields, which fire as for any other write
    #[arg(long)]
    fire_triggers: bool,
    /// Import values that do not fit the state that the class declares
    #[arg(long)]
    force: bool,
}

/// The number of each [`Outcome`].
#[derive(Default, Serialize)]
struct Counts {
    imported: u64,
    unchanged: u64,
    expired: u64,
    refused: u64,
}

/// A running import.
struct Import<'a> {
    client: &'a Client,
    writer: Writer<'a>,
    progress: ProgressBar,
    counts: Counts,
}

pub(crate) async fn run(client: &Client, args: ImportArgs) -> Result<()> {
    let class = &args.class;
    let deployed = read_class(client, class).await?;
    if !deployed.trigger_fields.is_empty() && !args.fire_triggers {
        let fields = deployed.trigger_fields.join(", ");
        return Err(Failure::Unsuccessful(
            format!("the import would fire the triggers of {class} on the fields {fields}"),
            "deploy the class without them until the import is done, or pass --fire-triggers",
        ));
    }

    let (source, progress) = open(&args.file).map_err(cannot_read(args.file.display()))?;
    let input = Input::new(BufReader::new(progress.wrap_read(source)), args.from_line);
    let file = args.file.file_name().unwrap_or_default();
    let batch = Batch::new(&format!("import of {}", file.display()), args.force);
    let import = Import {
        client,
        writer: Writer::new(client, class, &deployed, args.overwrite, batch)?,
        progress,
        counts: Counts::default(),
    };
    let counts = import.write_all(input).await?;

    client.print(&counts, &counts.text())?;
    if counts.refused == 0 {
        return Ok(());
    }
    Err(Failure::Unsuccessful(
        format!("{} could not be imported", counted(counts.refused, "line")),
        "remove the causes of the errors above, and repeat the command",
    ))
}

/// Opens the input. It gets a progress bar if its size is known.
fn open(path: &Path) -> io::Result<(Box<dyn Read>, ProgressBar)> {
    if path == Path::new("-") {
        return Ok((Box::new(io::stdin()), output::status_line()));
    }
    let file = File::open(path)?;
    let progress = output::byte_progress("importing");
    progress.set_length(file.metadata()?.len());
    Ok((Box::new(file), progress))
}

impl Import<'_> {
    async fn write_all(mut self, mut input: Input<impl BufRead>) -> Result<Counts> {
        let mut batch = Vec::new();
        let mut ids = HashSet::new();
        let mut bytes = 0;
        while let Some(entry) = input.next_object()? {
            let object = entry.content.as_ref().ok();
            // Two lines with the same id must take effect in their order.
            let is_repeated = object.is_some_and(|object| ids.contains(&object.id));
            if is_repeated || batch.len() >= BATCH_OBJECTS_MAX || bytes >= BATCH_BYTES_MAX {
                self.write_batch(&mut batch).await?;
                ids.clear();
                bytes = 0;
            }
            ids.extend(object.map(|object| object.id.clone()));
            bytes += entry
                .content
                .as_ref()
                .map_or_else(String::len, |object| object.bytes);
            batch.push(entry);
        }
        self.write_batch(&mut batch).await?;
        Ok(self.counts)
    }

    /// Writes the objects of a batch, and leaves it empty.
    async fn write_batch(&mut self, batch: &mut Vec<Entry<ObjectLines>>) -> Result<()> {
        let Self {
            client,
            writer,
            progress,
            counts,
        } = self;
        let writes = batch.drain(..).map(|entry| write_entry(writer, entry));
        let mut writes = stream::iter(writes).buffered(CONCURRENT_OBJECTS);
        while let Some((line, outcome)) = writes.next().await {
            progress.set_message(format!("line {line}"));
            match outcome {
                Ok(Outcome::Imported) => counts.imported += 1,
                Ok(Outcome::Unchanged) => counts.unchanged += 1,
                Ok(Outcome::Expired) => counts.expired += 1,
                Ok(Outcome::Refused(reason)) => {
                    counts.refused += 1;
                    let failure = Failure::operation(format!("line {line}"), reason);
                    progress.suspend(|| message::failure(&failure, client.prints_json));
                }
                Err(failure) => {
                    progress.finish_and_clear();
                    client.note(&format!("note: --from-line {line} continues this import"));
                    return Err(failure);
                }
            }
        }
        Ok(())
    }
}

/// Returns the number of the entry's line, and what has become of it.
async fn write_entry(writer: &Writer<'_>, entry: Entry<ObjectLines>) -> (u64, Result<Outcome>) {
    let object = match entry.content {
        Ok(object) => object,
        Err(reason) => return (entry.line, Ok(Outcome::Refused(reason))),
    };
    let id = object.id.clone();
    let outcome = match writer.import(object).await {
        Ok(Outcome::Refused(reason)) => Ok(Outcome::Refused(format!("object {id}: {reason}"))),
        other => other,
    };
    (entry.line, outcome)
}

impl Counts {
    fn text(&self) -> String {
        let mut parts = vec![format!("imported {}", counted(self.imported, "object"))];
        for (count, what) in [(self.unchanged, "already there"), (self.expired, "expired")] {
            if count > 0 {
                parts.push(format!("{count} {what}"));
            }
        }
        parts.join(", ")
    }
}
