//! `oprc class import`: reads a batch of objects, writes it, and reports in the order of the lines.

use std::cell::Cell;
use std::collections::HashSet;
use std::path::PathBuf;

use clap::Args;
use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;
use oprc_gateway::documents::ClassDocument;
use oprc_text::Encoding;
use oprc_types::id::ClassName;
use oprc_types::limits::{BULK_WRITE_OBJECTS_MAX, MIB};
use serde::Serialize;

use super::bulk::{self, Progress};
use super::format::FileFormat;
use super::input::{Entry, Input};
use super::object::InputObject;
use super::source::{Source, Syntax, Text};
use super::table::{DeclaredState, Table, TableFlags};
use super::writer::{Outcome, Writer};
use crate::client::Client;
use crate::commands::class::describe::read_class;
use crate::commands::objects::parts::Batch;
use crate::failure::{Failure, Result};
use crate::terminal::message;
use crate::terminal::output::{self, counted};

/// Objects with requests of their own that are written at the same time.
const CONCURRENT_OBJECTS: usize = 64;
/// The lines that a note about a failed import names.
const NAMED_LINES_MAX: usize = 64;
/// A batch ends at this number of objects, or at this size. Together they bound the memory.
const BATCH_OBJECTS_MAX: usize = BULK_WRITE_OBJECTS_MAX;
const BATCH_BYTES_MAX: usize = 4 * MIB;

/// `oprc class import`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class import Order orders.jsonl\n  oprc class import Customer customers.csv --id-column email --date-order dmy"
)]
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
    /// The format; jsonl also stands for a JSON array [default: by the content and the extension]
    #[arg(long)]
    format: Option<FileFormat>,
    /// The encoding of a file without a byte order mark, such as windows-1252 [default: utf-8]
    #[arg(long)]
    encoding: Option<Encoding>,
    #[command(flatten)]
    table: TableFlags,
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
    /// The first line that is not finished, once a failure has stopped the writes.
    stopped_at: Option<u64>,
    /// The lines before `last_line` that are not written, for a reason that concerns the whole
    /// class.
    unwritten: Vec<u64>,
    /// The lines whose writes have failed, and may still have taken effect.
    undecided: Vec<u64>,
    /// The last line that was sent to the server, or refused.
    last_line: u64,
}

pub(crate) async fn run(client: &Client, args: ImportArgs) -> Result<()> {
    let class = &args.class.clone();
    let deployed = read_class(client, class).await?;
    if !deployed.trigger_fields.is_empty() && !args.fire_triggers {
        let fields = deployed.trigger_fields.join(", ");
        return Err(Failure::Unsuccessful(
            format!("the import would fire the triggers of {class} on the fields {fields}"),
            "deploy the class without them until the import is done, or pass --fire-triggers",
        ));
    }

    let file = args.file.file_name().unwrap_or_default();
    let batch = Batch::new(&format!("import of {}", file.display()), args.force);
    let writer = Writer::new(client, class, &deployed, args.overwrite, batch)?;
    let (source, progress) = open(client, args, &deployed).map_err(|failure| match failure {
        Failure::Unsuccessful(reason, hint) => {
            Failure::Unsuccessful(format!("{reason}; nothing was imported"), hint)
        }
        other => other,
    })?;
    let mut import = Import {
        client,
        writer,
        progress,
        counts: Counts::default(),
        stopped_at: None,
        unwritten: Vec::new(),
        undecided: Vec::new(),
        last_line: 0,
    };
    let result = import.write_all(source).await;
    import.progress.finish_and_clear();

    let counts = &import.counts;
    client.print(counts, &counts.text())?;
    if let Err(failure) = result {
        // Also with `--output json`, because the counts do not name the lines.
        message::print(&import.account());
        return Err(failure);
    }
    if counts.refused == 0 {
        return Ok(());
    }
    Err(Failure::Unsuccessful(
        format!("{} could not be imported", counted(counts.refused, "line")),
        "remove the causes of the errors above, and repeat the command",
    ))
}

/// Opens the input, with its progress bar. A table is checked completely.
fn open(
    client: &Client,
    args: ImportArgs,
    deployed: &ClassDocument,
) -> Result<(Source, ProgressBar)> {
    let text = Text::open(&args.file, args.format, args.encoding)?;
    let input = match text.syntax {
        Syntax::JsonLines => Input::new(text.reader, args.from_line),
        Syntax::JsonArray => Input::of_array(text.reader, args.from_line),
        Syntax::Table => {
            let state =
                DeclaredState::new(deployed.state_version, deployed.state_schema.as_deref());
            let table = Table::open(text.reader, args.table, state, args.force, args.from_line);
            text.progress.finish_and_clear();
            let table = table?;
            if let Some(line) = table.header_below_title() {
                client.note(&format!(
                    "note: the text above the header in line {line} is left out"
                ));
            }
            let progress = output::step_progress("importing", table.rows());
            return Ok((Source::Table(Box::new(table)), progress));
        }
    };
    Ok((Source::Json(Box::new(input)), text.progress))
}

impl Import<'_> {
    async fn write_all(&mut self, mut source: Source) -> Result<()> {
        let mut batch = Vec::new();
        let mut ids = HashSet::new();
        let mut bytes = 0;
        loop {
            let entry = match source.next_object() {
                Ok(Some(entry)) => entry,
                // The lines before a fault of the input are written, so that it is clear which are.
                end => return self.write_batch(&mut batch).await.and(end.map(drop)),
            };
            if matches!(source, Source::Table(_)) {
                self.progress.inc(1);
            }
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
                .map_or_else(String::len, InputObject::bytes);
            batch.push(entry);
        }
    }

    /// Writes the objects of a batch, and leaves it empty. After a failure it starts no further
    /// write, and waits for the running writes, so that their outcomes are known.
    async fn write_batch(&mut self, batch: &mut Vec<Entry<InputObject>>) -> Result<()> {
        let (writer, counts, progress) = (&self.writer, &mut self.counts, &self.progress);
        let written = bulk::write_together(writer, batch).await;
        if let Some(last) = batch.last() {
            progress.set_message(format!("line {}", last.line));
        }

        let has_failed = Cell::new(false);
        let mut result = Ok(());
        let mut skipped = Vec::new();
        let entries = stream::iter(batch.drain(..).zip(written));
        let sent =
            entries.map(|(entry, written)| finish_entry(writer, entry, written, &has_failed));
        let mut sent = sent.buffered(CONCURRENT_OBJECTS);
        while let Some((line, may_be_written, outcome)) = sent.next().await {
            if outcome.is_none() && !may_be_written {
                skipped.push(line);
                continue;
            }
            self.last_line = line;
            self.unwritten.append(&mut skipped);
            let Some(outcome) = outcome else {
                self.undecided.push(line);
                continue;
            };
            match outcome {
                Ok(Outcome::Imported) => counts.imported += 1,
                Ok(Outcome::Unchanged) => counts.unchanged += 1,
                Ok(Outcome::Expired) => counts.expired += 1,
                Ok(Outcome::Refused(reason)) => {
                    counts.refused += 1;
                    let failure = Failure::operation(format!("line {line}"), reason);
                    progress.suspend(|| message::failure(&failure, self.client.prints_json));
                }
                Err(failure) => {
                    has_failed.set(true);
                    self.stopped_at.get_or_insert(line);
                    // A server that refuses the whole class has written nothing.
                    if may_be_written || !failure.concerns_class() || failure.code() == "no-quorum"
                    {
                        self.undecided.push(line);
                    } else {
                        self.unwritten.push(line);
                    }
                    result = result.and(Err(failure));
                }
            }
        }
        result
    }

    /// Says which lines a failed import has written.
    fn account(&self) -> String {
        let mut parts = vec![match self.last_line {
            0 => "note: nothing was written".to_owned(),
            line => format!("note: the import stopped after the object in line {line}"),
        }];
        for (lines, what) in [
            (&self.unwritten, "are not written"),
            (&self.undecided, "may or may not be written"),
        ] {
            let (named, others) = lines.split_at(lines.len().min(NAMED_LINES_MAX));
            let mut numbers: Vec<_> = named.iter().map(u64::to_string).collect();
            if let Some(last) = others.last() {
                numbers.push(format!("and {} more up to line {last}", others.len()));
            }
            if !numbers.is_empty() {
                parts.push(format!("note: these lines {what}: {}", numbers.join(", ")));
            }
        }
        if let Some(line) = self.stopped_at {
            parts.push(format!("note: --from-line {line} continues this import"));
        }
        parts.join("\n")
    }
}

/// Returns the number of the entry's line, whether the shared request may have written it, and what
/// has become of it. The last is `None` if it needs a request, and the import `has_failed`.
async fn finish_entry(
    writer: &Writer<'_>,
    Entry { line, content }: Entry<InputObject>,
    progress: Progress,
    has_failed: &Cell<bool>,
) -> (u64, bool, Option<Result<Outcome>>) {
    let may_be_written = matches!(progress, Progress::Undecided(_));
    if has_failed.get() && !matches!(progress, Progress::Finished(_)) {
        return (line, may_be_written, None);
    }
    let object = match content {
        Ok(object) => object,
        Err(reason) => return (line, false, Some(Ok(Outcome::Refused(reason)))),
    };
    let id = object.id.clone();
    let outcome = match bulk::finish(writer, object, progress).await {
        Ok(Outcome::Refused(reason)) => Ok(Outcome::Refused(format!("object {id}: {reason}"))),
        other => other,
    };
    (line, may_be_written, Some(outcome))
}

impl Counts {
    fn text(&self) -> String {
        let mut parts = vec![format!("imported {}", counted(self.imported, "object"))];
        for (count, what) in [
            (self.unchanged, "already there"),
            (self.expired, "expired"),
            (self.refused, "refused"),
        ] {
            if count > 0 {
                parts.push(format!("{count} {what}"));
            }
        }
        parts.join(", ")
    }
}
