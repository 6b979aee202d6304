//! `oprc get`: shows an object with its fields, or prints one field.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_odgm::ObjectPart;
use oprc_types::id::FieldKey;
use oprc_types::json::write_value;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::backup_objects::read_objects;
use super::pagination::Page;
use super::point_in_time_restore::SelectedBackup;
use crate::args::{Format, GetArgs};
use crate::client::{Client, OCTETS};
use crate::consistency::Consistency;
use crate::failure::Failure;
use crate::object_address::{Address, ObjectAddress};
use crate::past_time::PastTime;
use crate::{message, output};

pub(crate) async fn run(args: GetArgs) -> Result<(), Failure> {
    if let Some(time) = args.at {
        return show_past(&args, time).await;
    }
    let client = Client::new(&args.client)?;
    let ObjectAddress { class, object } = &args.address;
    let object = ["classes", class.as_str(), "objects", object.as_str()];
    let query = args.consistency.map(Consistency::query);
    let Some(field) = &args.field else {
        let response = client.get(&object, query.as_slice()).await?;
        output::note_staleness(args.client.output, args.consistency, &response);
        return match args.client.output {
            Format::Json => output::json_text(&response.body),
            Format::Table => output::line(&client.parse::<Object>(&response.body)?.text()),
        };
    };
    let path = field_path(&object, field)?;
    let request = client
        .request_as(Method::GET, &path, OCTETS)
        .query(query.as_slice());
    let response = client.send(request).await?;
    output::note_staleness(args.client.output, args.consistency, &response);
    match args.client.output {
        Format::Table => output::raw(&response.body),
        Format::Json => output::json(&field_as_json(&client, &object, field, query).await?),
    }
}

/// Shows the object as the backups and their archive have it, in the same forms as the current one.
async fn show_past(args: &GetArgs, time: PastTime) -> Result<(), Failure> {
    let no_backups =
        || Failure::Usage("--at needs --backups with the location of the archive".into());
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
            fields.extend(
                part.fields
                    .into_iter()
                    .map(|field| (field.key, field.value)),
            );
        }
        Ok(())
    };
    read_objects(&selected, &address, collect).await?;
    if let Some(field) = &args.field {
        let absent = || {
            Failure::Usage(format!(
                "{} does not have the field {field} of {address}",
                selected.title
            ))
        };
        let value = fields.get(field.as_str()).ok_or_else(absent)?;
        return match args.client.output {
            Format::Table => output::raw(value),
            Format::Json => output::json(&json_form(value)?),
        };
    }
    let in_json = |(key, value): (String, Bytes)| Ok((key, json_form(&value)?));
    let object = Object {
        class: class.to_string(),
        id: object.to_string(),
        version,
        fields: fields
            .into_iter()
            .map(in_json)
            .collect::<Result<_, Failure>>()?,
    };
    match args.client.output {
        Format::Table => {
            message::print(&format!("note: this is from {}", selected.title));
            output::line(&object.text())
        }
        Format::Json => output::json(&object),
    }
}

/// A field's value as a gateway sends it.
fn json_form(value: &[u8]) -> Result<Box<RawValue>, Failure> {
    let mut text = Vec::new();
    write_value(&mut text, value);
    serde_json::from_slice(&text)
        .map_err(|error| Failure::operation("converting a field to JSON", error))
}

/// The path of a field.
///
/// # Errors
/// The field is called `.` or `..`, which HTTP clients remove from a URL.
pub(crate) fn field_path<'a>(
    object: &[&'a str; 4],
    field: &'a FieldKey,
) -> Result<[&'a str; 6], Failure> {
    if matches!(field.as_str(), "." | "..") {
        let reason = format!(
            "the field {field} has no URL of its own; use `oprc get` or `oprc set` on the object"
        );
        return Err(Failure::Usage(reason));
    }
    let [a, b, c, d] = *object;
    Ok([a, b, c, d, "fields", field.as_str()])
}

/// The field's value in the same JSON form as within its object. Reads the first field that begins with the
/// key.
async fn field_as_json(
    client: &Client,
    object: &[&str; 4],
    field: &FieldKey,
    consistency: Option<(&str, &str)>,
) -> Result<Box<RawValue>, Failure> {
    #[derive(Deserialize)]
    struct Item {
        value: Box<RawValue>,
    }
    let path = [&object[..], &["fields"]].concat();
    let mut query = vec![("prefix", field.as_str())];
    query.extend(consistency);
    let page = Page::collect(client, &path, &query, None, 1).await?;
    // the field can be deleted after its bytes were read
    let item = page
        .items
        .first()
        .map_or("{\"value\":null}", |item| item.get());
    Ok(client.parse::<Item>(item.as_bytes())?.value)
}

/// An object in the response.
#[derive(Deserialize, Serialize)]
struct Object {
    class: String,
    id: String,
    version: u64,
    fields: BTreeMap<String, Box<RawValue>>,
}

impl Object {
    fn text(&self) -> String {
        let Self {
            class,
            id,
            version,
            fields,
        } = self;
        if fields.is_empty() {
            return format!("{class}/{id} version {version}, no fields");
        }
        let rows = fields
            .iter()
            .map(|(key, value)| [key.clone(), shown(value)]);
        format!(
            "{class}/{id} version {version}\n\n{}",
            output::table(["field", "value"], rows)
        )
    }
}

/// A field's value for the terminal: text without quotes, the size of other bytes, and JSON unchanged.
fn shown(value: &RawValue) -> String {
    #[derive(Deserialize)]
    enum Bytes {
        #[serde(rename = "$text")]
        Text(String),
        #[serde(rename = "$base64")]
        Base64(String),
    }
    match serde_json::from_str(value.get()) {
        Ok(Bytes::Text(text)) => text,
        Ok(Bytes::Base64(text)) => format!(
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
        let text = |document: &str| serde_json::from_str::<Object>(document).unwrap().text();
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
