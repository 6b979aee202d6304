//! `oprc set`: sets fields of an object in one commit.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use oprc_types::json::{ReservedKey, reserved_key};
use reqwest::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::arguments::address::{Assignment, ObjectAddress};
use crate::arguments::input_file;
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::terminal::output;

/// `oprc set`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc set Counter/alice note='\"hello\"' count=10\n  oprc set Album/cover picture=@cover.png"
)]
pub(crate) struct SetArgs {
    /// The object; it is created if it does not exist
    #[arg(value_name = "CLASS/ID")]
    pub(crate) address: ObjectAddress,
    /// The value is stored unchanged; @FILE reads a file, @- standard input, and @@ stands for a
    /// leading @
    #[arg(value_name = "FIELD=VALUE", required = true)]
    pub(crate) assignments: Vec<Assignment>,
    /// Write values that do not fit the state that the class declares
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(client: &Client, args: SetArgs) -> Result<()> {
    let body = json!({ "fields": document(args.assignments)? });
    let request = client.request(Method::PATCH, &args.address.path(&[]));
    let response = request
        .switch("force", args.force)
        .json(&body)
        .send()
        .await?;
    if client.prints_json {
        output::json_text(&response.body)?;
    }
    Ok(())
}

/// The fields in the JSON forms that preserve the bytes of each value.
fn document(assignments: Vec<Assignment>) -> Result<Map<String, Value>> {
    let mut fields = Map::new();
    for Assignment { field, value } in assignments {
        let value = exact_value(&input_file::read(value)?);
        if fields.insert(field.as_str().to_owned(), value).is_some() {
            return Err(Failure::Usage(format!(
                "field {:?} is set twice",
                field.as_str()
            )));
        }
    }
    Ok(fields)
}

/// The JSON form of a field's value that preserves its bytes.
fn exact_value(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!({ "$text": text }),
        Err(_) => json!({ "$base64": STANDARD.encode(bytes) }),
    }
}

/// The JSON forms of a field's value that is not itself JSON.
#[derive(Deserialize)]
pub(super) enum ValueForm {
    #[serde(rename = "$text")]
    Text(String),
    #[serde(rename = "$base64")]
    Base64(String),
}

/// The bytes that the JSON of a field's value stands for; `None` for a malformed form.
pub(crate) fn value_bytes(json: &RawValue) -> Option<Vec<u8>> {
    if matches!(reserved_key(json.get()), ReservedKey::None) {
        return Some(json.get().into());
    }
    match serde_json::from_str(json.get()).ok()? {
        ValueForm::Text(text) => Some(text.into_bytes()),
        ValueForm::Base64(text) => STANDARD.decode(text).ok(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn assignments(texts: &[&str]) -> Vec<Assignment> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn values_are_stored_unchanged() {
        let fields = document(assignments(&["count=5", "name=\"x\"", "empty="])).unwrap();
        let expected = json!({ "count": { "$text": "5" }, "name": { "$text": "\"x\"" }, "empty": { "$text": "" } });
        assert_eq!(Value::Object(fields), expected);
    }

    #[test]
    fn field_that_is_set_twice_is_rejected() {
        assert!(matches!(
            document(assignments(&["a=1", "a=2"])),
            Err(Failure::Usage(_))
        ));
    }
}
