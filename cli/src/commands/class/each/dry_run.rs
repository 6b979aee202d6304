//! `oprc class each --dry-run`: lists the objects that the command would call.

use oprc_types::limits::PAGE_ITEMS_MAX;
use serde_json::json;

use super::record::{Record, is_unknown};
use crate::commands::selection::Selection;
use crate::failure::Result;
use crate::terminal::output::{self, counted};

/// Prints ids as they arrive, so that their number needs no memory.
struct Listing {
    as_json: bool,
    count: u64,
}

/// Prints the ids and their number. The stored record does not change.
pub(super) async fn list(selection: &Selection<'_>, record: &mut Record) -> Result<()> {
    let client = selection.client;
    if record.is_stored() {
        client.note("note: this command has an unfinished run; these are its remaining objects");
    }
    let mut listing = Listing::begin(client.prints_json)?;
    listing.add(record.progress.batch.keys().map(String::as_str))?;
    loop {
        let failures = record.take_earlier_failures(PAGE_ITEMS_MAX)?;
        if failures.is_empty() {
            break;
        }
        let retried = failures.iter().filter(|failure| !is_unknown(failure));
        listing.add(retried.map(|failure| failure.member("object")))?;
    }
    if !record.progress.is_walked {
        let mut walk = selection.walk_after(&record.progress.walked_to);
        while let Some(items) = walk.next_items().await? {
            let ids = items.iter().map(|item| item.id.as_str());
            walk.progress().suspend(|| listing.add(ids))?;
        }
    }

    if listing.as_json {
        return output::exact_line(&format!("], \"count\": {}}}", listing.count));
    }
    let objects = counted(listing.count, "object");
    client.note(&format!("would call {objects} of {}", selection.class));
    Ok(())
}

impl Listing {
    fn begin(as_json: bool) -> Result<Self> {
        if as_json {
            output::exact_line("{\"objects\": [")?;
        }
        Ok(Self { as_json, count: 0 })
    }

    fn add<'i>(&mut self, ids: impl Iterator<Item = &'i str>) -> Result<()> {
        for id in ids {
            if self.as_json {
                let separator = if self.count == 0 { ' ' } else { ',' };
                output::exact_line(&format!("{separator} {}", json!(id)))?;
            } else {
                output::line(id)?;
            }
            self.count += 1;
        }
        Ok(())
    }
}
