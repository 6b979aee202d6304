//! `oprc class each`: calls a method exactly once on each object that meets some conditions.

mod dry_run;
mod effects;
mod preconditions;
mod record;
mod run;

use clap::{Args, value_parser};
use oprc_gateway::documents::ClassDocument;
use oprc_types::id::{ClassName, Digest, MethodName};
use oprc_types::loose_names;
use serde_json::json;
use serde_json::value::RawValue;
use tokio_util::sync::CancellationToken;

use self::record::Record;
use super::bulk_calls::{BulkCalls, CONCURRENT_OBJECTS};
use super::describe::read_class;
use crate::arguments::address::Source;
use crate::arguments::input_file;
use crate::client::{Client, JSON, OCTETS};
use crate::commands::selection::{Selection, SelectionArgs};
use crate::failure::{Failure, Result};

/// `oprc class each`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class each Order --where status=open --call recalculate --dry-run\n  \
    oprc class each Article --where tags@=js --call rename-tag '{\"old\": \"js\", \"new\": \"javascript\"}'"
)]
pub(crate) struct EachArgs {
    /// The class
    class: ClassName,
    #[command(flatten)]
    selection: SelectionArgs,
    /// The method to call
    #[arg(long, value_name = "METHOD")]
    call: MethodName,
    /// Arguments as JSON; @FILE reads a file, - reads standard input
    #[arg(value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    payload: Option<String>,
    /// Send the arguments as bytes (application/octet-stream) instead of JSON
    #[arg(long)]
    raw: bool,
    /// Check the method and its arguments, and list the objects without calling them
    #[arg(long)]
    dry_run: bool,
    /// Discard the unfinished run of this command, and call nothing. The next run calls all
    /// matching objects again
    #[arg(long, conflicts_with = "dry_run")]
    forget: bool,
    /// Objects that are called at the same time
    #[arg(long, value_name = "N", default_value_t = CONCURRENT_OBJECTS, value_parser = value_parser!(u16).range(1..=200))]
    concurrency: u16,
}

pub(super) async fn run(client: &Client, args: EachArgs) -> Result<()> {
    let payload = Source::payload(args.payload.as_deref().unwrap_or_default());
    let (media_type, arguments) = if args.raw {
        (OCTETS, input_file::read(payload)?)
    } else {
        (JSON, input_file::text(payload)?.into())
    };
    let calls = BulkCalls {
        client,
        class: &args.class,
        method: args.call.as_str(),
        media_type,
        arguments,
        concurrency: args.concurrency.into(),
        interruption: CancellationToken::new(),
    };
    let selection = Selection::new(client, &args.class, &args.selection);
    let class = read_class(client, &args.class).await?;
    let mut record = Record::open(&command_digest(&class, &selection, &calls))?;
    if args.forget {
        let was_unfinished = record.remove()?;
        let text = if was_unfinished {
            "discarded the unfinished run"
        } else {
            "this command has no unfinished run"
        };
        return client.print(&json!({ "forgotten": was_unfinished }), text);
    }

    check_kind(&class, calls.method)?;
    // This check comes first, because it fails in a cluster that would ignore the precondition of
    // the second check.
    preconditions::check(&selection).await?;
    let caller = calls.check().await?;
    if args.dry_run {
        return dry_run::list(&selection, &mut record).await;
    }
    record.continue_as(caller)?;
    run::run(&calls, &selection, &mut record, &class).await
}

/// Identifies a command, so that only the same command continues a run. The address of the server
/// is no part of it, because a cluster has many addresses, and an address can serve another cluster
/// tomorrow.
fn command_digest(
    class: &ClassDocument,
    selection: &Selection<'_>,
    calls: &BulkCalls<'_>,
) -> Digest {
    let mut conditions = selection.conditions.to_vec();
    conditions.sort_unstable();
    let command = json!([
        class.class,
        class.identity,
        conditions,
        selection.filter.map(RawValue::get),
        loose_names::identity(calls.method),
        calls.media_type,
        Digest::of(&calls.arguments).to_string(),
    ]);
    Digest::of(command.to_string().as_bytes())
}

/// Refuses what is no writing method of an object.
fn check_kind(class: &ClassDocument, name: &str) -> Result<()> {
    let method = loose_names::find(&class.methods, |method| method.name.as_str(), name);
    let is_in = |names: &[String]| {
        names
            .iter()
            .any(|it| loose_names::compare(it, name).is_eq())
    };
    let is_listed = |names: Option<&[String]>| is_in(names.unwrap_or_default());
    let is_function = method.is_some_and(|method| method.external || !method.is_method())
        || (is_listed(class.public_functions.as_deref())
            && !is_listed(class.public_methods.as_deref()));
    let reason = if method.is_some_and(|method| method.task) {
        "is a task; call a method that starts it"
    } else if method.is_some_and(|method| method.workflow) {
        "is a workflow, whose call cannot have a precondition; call a method that starts it"
    } else if is_function {
        "is a function, which runs without an object; call it once with `oprc invoke`"
    } else if method.is_some_and(|method| method.readonly) || is_in(&class.readonly) {
        "is read-only, so it would change nothing; `oprc ls --field` reads many objects"
    } else {
        return Ok(());
    };
    let class = &class.class;
    Err(Failure::Usage(format!("`{name}` of {class} {reason}")))
}
