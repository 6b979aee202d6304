//! `oprc get`: shows an object with its fields, or prints one field.
//!
//! The table of an object that is too large for one response has a page of the fields. A program
//! would take such a page for the whole object, so JSON has a page only if a flag asks for one.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use oprc_gateway::documents::ObjectDocument;
use oprc_odgm::ObjectPart;
use oprc_types::id::FieldKey;
use oprc_types::json::write_value;
use oprc_types::limits::PAGE_ITEMS_DEFAULT;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use super::field_pages::{FieldPages, until_unchanged};
use super::set::ValueForm;
use crate::arguments::address::{Address, ObjectAddress};
use crate::arguments::consistency::Consistency;
use crate::arguments::past_time::PastTime;
use crate::client::{Client, OCTETS, Remote, parse_json};
use crate::commands::backup::point_in_time::SelectedBackup;
use crate::commands::backup::stored_objects::read_objects;
use crate::failure::{Failure, Result, during};
use crate::terminal::message;
use crate::terminal::output::{self, Format};

const EXAMPLES: &str = "Examples:
  oprc get Counter/alice
  oprc get Counter/alice count
  oprc get Meter/acme --prefix events/ --limit 20
  oprc get Meter/acme --all --output json";

const BUSY_OBJECT_HINT: &str =
    "read it page by page with --limit and --cursor; the pages can then be of different versions";

/// `oprc get`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GetArgs {
    /// The object
    #[arg(value_name = "CLASS/ID")]
    pub(crate) address: ObjectAddress,
    /// Print only this field, as the bytes that are stored
    pub(crate) field: Option<FieldKey>,
    #[command(flatten)]
    page: PageArgs,
    /// Show all fields, also of an object with more than 1,000 fields or 1 MiB
    #[arg(long, conflicts_with_all = ["field", "limit", "cursor"])]
    all: bool,
    /// Consistency of the read [default: the gateway's default]
    #[arg(long, value_name = "CONSISTENCY")]
    pub(crate) consistency: Option<Consistency>,
    /// Show the object as of this time, such as 2026-12-01T14:05:00Z or '10m ago'; this needs
    /// --backups, and no server
    #[arg(long, value_name = "TIME", conflicts_with = "consistency")]
    pub(crate) at: Option<PastTime>,
    /// Location of the backups and their archive, for --at
    #[arg(long, value_name = "LOCATION")]
    pub(crate) backups: Option<PathBuf>,
}

/// The flags that select some of the fields.
#[derive(Debug, Args)]
#[group(id = "page", multiple = true, conflicts_with_all = ["field", "at"])]
struct PageArgs {
    /// Only fields whose keys begin with this
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<FieldKey>,
    /// Maximum number of fields [default: all of a small object, or else 100]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Continue after the page that printed this cursor
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true)]
    cursor: Option<String>,
}

/// Some fields of an object. The server refuses `next` in a write, so this document cannot replace
/// the object by mistake.
#[derive(Serialize)]
struct PageDocument<'a> {
    #[serde(flatten)]
    object: ObjectDocument<'a>,
    /// The cursor of the next page; null on the last page.
    next: Option<&'a str>,
}

impl PageArgs {
    fn is_empty(&self) -> bool {
        self.prefix.is_none() && self.limit.is_none() && self.cursor.is_none()
    }
}

pub(crate) async fn run(command: Remote<GetArgs>) -> Result<()> {
    match command.args.at {
        Some(time) => show_past(&command.args, time, command.client.output).await,
        None => command.run(show_current).await,
    }
}

async fn show_current(client: &Client, args: GetArgs) -> Result<()> {
    if args.all || !args.page.is_empty() {
        return show_listing(client, &args).await;
    }
    let object = args.address.path(&[]);
    let request = match &args.field {
        Some(field) => client.get(&field_path(&object, field)?).accept(OCTETS),
        None => client.get(&object),
    };
    let request = request.query("consistency", args.consistency);
    let response = match request.send().await {
        Err(failure) if failure.code() == "object-too-large" && !client.prints_json => {
            return show_listing(client, &args).await;
        }
        response => response?,
    };
    client.note_staleness(args.consistency, &response);
    match args.field {
        Some(_) if client.prints_json => output::json(&json_form(&response.body)?),
        Some(_) => output::raw(&response.body),
        None if client.prints_json => output::json_text(&response.body),
        None => output::line(&text(&parse_json(&response.body)?)?),
    }
}

/// Shows the fields that the flags select. Without any flag, that is the first page.
async fn show_listing(client: &Client, args: &GetArgs) -> Result<()> {
    let pages = read_listing(client, args).await?;
    client.note_staleness(args.consistency, &pages.first);
    let fields = pages.fields.iter().map(|it| (&*it.key, &*it.value.0));
    let fields: BTreeMap<&str, &RawValue> = fields.collect();
    let object = ObjectDocument {
        class: args.address.class.as_str().into(),
        id: args.address.object.as_str().into(),
        version: pages.version()?,
        fields: to_raw_value(&fields).map_err(during("converting the fields to JSON"))?,
    };
    if args.all && args.page.is_empty() {
        return client.print(&object, &text(&object)?);
    }

    let next = pages.next.as_deref();
    let title = format!("{}, {} of its fields", title(&object), fields.len());
    client.print(&PageDocument { object, next }, &with_table(title, &fields))?;
    if let Some(next) = next {
        client.note(&format!(
            "there are more fields: use --all, raise --limit, or continue with --cursor {next}"
        ));
    }
    Ok(())
}

async fn read_listing(client: &Client, args: &GetArgs) -> Result<FieldPages> {
    let listing = client
        .get(&args.address.path(&["fields"]))
        .query("prefix", &args.page.prefix)
        .query("consistency", args.consistency);
    if args.all {
        let ObjectAddress { class, object } = &args.address;
        let read = || FieldPages::read_all(&listing);
        return until_unchanged(&format!("{class}/{object}"), BUSY_OBJECT_HINT, read).await;
    }
    let cursor = args.page.cursor.as_deref();
    match args.page.limit {
        Some(limit) => FieldPages::read_up_to(&listing, cursor, limit as usize).await,
        // A single request, so that large values do not flood the terminal.
        None => FieldPages::read_page(&listing, cursor, PAGE_ITEMS_DEFAULT).await,
    }
}

fn text(object: &ObjectDocument<'_>) -> Result<String> {
    let fields: BTreeMap<String, &RawValue> = parse_json(object.fields.get().as_bytes())?;
    if fields.is_empty() {
        return Ok(format!("{}, no fields", title(object)));
    }
    Ok(with_table(title(object), &fields))
}

fn title(object: &ObjectDocument<'_>) -> String {
    format!("{}/{} version {}", object.class, object.id, object.version)
}

/// The title, and below it the table of the fields if there are any.
fn with_table(title: String, fields: &BTreeMap<impl AsRef<str>, &RawValue>) -> String {
    if fields.is_empty() {
        return title;
    }
    let rows = fields
        .iter()
        .map(|(key, value)| [key.as_ref().to_owned(), shown(value)]);
    title + "\n\n" + &output::table(["field", "value"], rows)
}

/// Shows the object as the backups and their archive have it, in the same forms as the current one.
async fn show_past(args: &GetArgs, time: PastTime, format: Format) -> Result<()> {
    let no_backups = || Failure::usage("--at needs --backups with the location of the archive");
    let location = args.backups.as_ref().ok_or_else(no_backups)?;
    let selected = SelectedBackup::open(location, None, Some(time)).await?;
    let ObjectAddress { class, object } = &args.address;
    let address = Address {
        class: class.clone(),
        object: Some(object.clone()),
    };
    let mut version = 0;
    let mut fields = BTreeMap::new();
    let collect = async |parts: Vec<ObjectPart>| {
        for part in parts {
            version = part.version;
            fields.extend(part.fields.into_iter().map(|it| (it.key, it.value)));
        }
        Ok(())
    };
    read_objects(&selected, &address, collect).await?;
    if let Some(field) = &args.field {
        let title = &selected.title;
        let absent = format!("{title} does not have the field {field} of {address}");
        let value = fields.get(field.as_str()).ok_or(Failure::Usage(absent))?;
        return match format {
            Format::Table => output::raw(value),
            Format::Json => output::json(&json_form(value)?),
        };
    }
    let mut json = Vec::new();
    oprc_types::json::write_fields(&mut json, fields.iter().map(|(key, it)| (&**key, &**it)));
    let object = ObjectDocument {
        class: class.as_str().into(),
        id: object.as_str().into(),
        version,
        fields: parse_json(&json)?,
    };
    match format {
        Format::Table => {
            message::print(&format!("note: this is from {}", selected.title));
            output::line(&text(&object)?)
        }
        Format::Json => output::json(&object),
    }
}

/// A field's value as a gateway sends it.
fn json_form(value: &[u8]) -> Result<Box<RawValue>> {
    let mut text = Vec::new();
    write_value(&mut text, value);
    serde_json::from_slice(&text).map_err(during("converting a field to JSON"))
}

/// The path of a field.
///
/// # Errors
/// The field is called `.` or `..`, which HTTP clients remove from a URL.
pub(crate) fn field_path<'a>(object: &[&'a str], field: &'a FieldKey) -> Result<Vec<&'a str>> {
    if matches!(field.as_str(), "." | "..") {
        let reason = format!(
            "the field {field} has no URL of its own; use `oprc get` or `oprc set` on the object"
        );
        return Err(Failure::Usage(reason));
    }
    Ok([object, &["fields", field.as_str()]].concat())
}

/// A field's value for the terminal: text without quotes, the size of other bytes, and JSON
/// unchanged.
fn shown(value: &RawValue) -> String {
    match serde_json::from_str(value.get()) {
        Ok(ValueForm::Text(text)) => text,
        Ok(ValueForm::Base64(text)) => format!(
            "({} bytes)",
            STANDARD.decode(text).unwrap_or_default().len()
        ),
        Err(_) => value.get().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn field_without_a_url_is_rejected() {
        let object = ["classes", "A", "objects", "b"];
        let path = |key| field_path(&object, &FieldKey::parse(key).unwrap()).is_ok();
        assert!(path("count") && path("...") && path("a/.."));
        assert!(!path(".") && !path(".."));
    }

    #[test]
    fn object_is_shown_as_a_table() {
        let text = |document: &str| text(&serde_json::from_str(document).unwrap()).unwrap();
        insta::assert_snapshot!(text(
            r#"{"class":"Person","id":"ada","version":3,"fields":{"address":{"city":"London","since":1835},
                "name":{"$text":"Ada \u001b[31m"},"photo":{"$base64":"AP8="},"sum":18446744073709551616}}"#
        ));
        assert_eq!(
            text(r#"{"class":"A","id":"b","version":1,"fields":{}}"#),
            "A/b version 1, no fields"
        );
    }
}
