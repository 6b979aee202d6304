//! `oprc ls`: lists, finds, counts or aggregates the objects of a class.
//!
//! Each form sends an ordinary query first, so that an index is used if there is one. If the server
//! refuses that query, a walk over all objects computes the result.

mod args;
mod fallback;
mod foreign_syntax;
mod page;
mod totals;

use oprc_types::id::FieldKey;

pub(crate) use self::args::LsArgs;
use self::foreign_syntax::{field_note, order_note};
use crate::client::Client;
use crate::commands::selection::Selection;
use crate::failure::Result;

pub(crate) async fn run(client: &Client, args: LsArgs) -> Result<()> {
    let fields = args.fields.iter().map(FieldKey::as_str);
    let notes = fields.filter_map(field_note);
    for note in notes.chain(order_note(&args.order())) {
        client.note(&note);
    }

    let selection = Selection::new(client, &args.class, &args.selection);
    if !args.aggregate.is_empty() {
        Box::pin(totals::print_groups(&selection, &args)).await
    } else if args.count {
        Box::pin(totals::print_count(&selection)).await
    } else {
        Box::pin(page::print(&selection, &args)).await
    }
}
