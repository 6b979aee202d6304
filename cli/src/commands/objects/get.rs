//! `oprc get`: shows an object with its fields, or prints one field.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use oprc_gateway::documents::ObjectDocument;
use oprc_odgm::ObjectPart;
use oprc_types::id::FieldKey;
use oprc_types::json::write_value;
use serde_json::value::RawValue;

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

/// `oprc get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// The object
    #[arg(value_name = "CLASS/ID")]
    pub(crate) address: ObjectAddress,
    /// Print only this field, as the bytes that are stored
    pub(crate) field: Option<FieldKey>,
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

pub(crate) async fn run(command: Remote<GetArgs>) -> Result<()> {
    match command.args.at {
        Some(time) => show_past(&command.args, time, command.client.output).await,
        None => command.run(show_current).await,
    }
}

async fn show_current(client: &Client, args: GetArgs) -> Result<()> {
    let object = args.address.path(&[]);
    let request = match &args.field {
        Some(field) => client.get(&field_path(&object, field)?).accept(OCTETS),
        None => client.get(&object),
    };
    let request = request.query("consistency", args.consistency);
    let response = request.send().await?;
    client.note_staleness(args.consistency, &response);
    match args.field {
        Some(_) if client.prints_json => output::json(&json_form(&response.body)?),
        Some(_) => output::raw(&response.body),
        None if client.prints_json => output::json_text(&response.body),
        None => output::line(&text(&parse_json(&response.body)?)?),
    }
}

fn text(object: &ObjectDocument<'_>) -> Result<String> {
    let title = format!("{}/{} version {}", object.class, object.id, object.version);
    let fields: BTreeMap<String, &RawValue> = parse_json(object.fields.get().as_bytes())?;
    if fields.is_empty() {
        return Ok(format!("{title}, no fields"));
    }
    let rows = fields.into_iter().map(|(key, value)| [key, shown(value)]);
    Ok(title + "\n\n" + &output::table(["field", "value"], rows))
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
