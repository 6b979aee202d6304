//! `oprc class config` and `oprc class secret`: change and list what the code of a class reads as its configuration.

use std::io::{self, IsTerminal as _, Read as _};

use oprc_types::id::ConfigName;
use reqwest::Method;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::input_file;
use super::relative_time::age;
use crate::args::{ClientArgs, ConfigAction, ConfigArgs, Format, SecretArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::object_address::Source;
use crate::{message, output};

#[derive(Debug, Deserialize)]
struct List<T> {
    items: Vec<T>,
}

#[derive(Debug, Deserialize)]
struct ConfigValue {
    name: String,
    value: String,
    changed_at_ms: Option<u64>,
}

#[derive(Debug, Deserialize)]
struct SecretInfo {
    name: String,
    changed_at_ms: u64,
    key_id: String,
}

/// `oprc class config`.
pub(crate) async fn config(args: ConfigArgs) -> Result<(), Failure> {
    let path = ["classes", args.class.as_str(), "config"];
    match args.action {
        ConfigAction::Set => change(&args.client, &path, assignments(args.values)?).await,
        ConfigAction::Rm => {
            let removed = args
                .values
                .into_iter()
                .map(|name| (name, Value::Null))
                .collect();
            change(&args.client, &path, removed).await
        }
        ConfigAction::Ls if !args.values.is_empty() => {
            Err(Failure::Usage("ls takes no names".into()))
        }
        ConfigAction::Ls => {
            let client = Client::new(&args.client)?;
            let response = client.get(&path, &[]).await?;
            if args.client.output == Format::Json {
                return output::json_text(&response.body);
            }
            let values: List<ConfigValue> = client.parse(&response.body)?;
            let row = |value: ConfigValue| {
                let set = value
                    .changed_at_ms
                    .map_or_else(|| "manifest".to_owned(), age);
                [value.name, value.value, set]
            };
            output::line(&output::table(
                ["name", "value", "set"],
                values.items.into_iter().map(row),
            ))
        }
    }
}

/// `oprc class secret`.
pub(crate) async fn secret(args: SecretArgs) -> Result<(), Failure> {
    let path = ["classes", args.class.as_str(), "secrets"];
    let name = args
        .name
        .map(|name| ConfigName::parse(name.reveal()))
        .transpose();
    // the error of the parser repeats the text, which can be a secret in the wrong place
    let name = name.map_err(|error| {
        let detail = format!(
            "a name has {}; the value is read from standard input",
            error.allowed
        );
        Failure::Usage(detail)
    })?;
    match (args.action, name) {
        (ConfigAction::Set, Some(name)) => {
            let secret = Value::String(read_secret(&name)?);
            change(
                &args.client,
                &path,
                Map::from_iter([(name.as_str().to_owned(), secret)]),
            )
            .await
        }
        (ConfigAction::Rm, Some(name)) => {
            change(
                &args.client,
                &path,
                Map::from_iter([(name.as_str().to_owned(), Value::Null)]),
            )
            .await
        }
        (ConfigAction::Ls, Some(_)) => Err(Failure::Usage("ls takes no name".into())),
        (_, None) => list_secrets(&args.client, &path).await,
    }
}

async fn list_secrets(args: &ClientArgs, path: &[&str]) -> Result<(), Failure> {
    let client = Client::new(args)?;
    let response = client.get(path, &[]).await?;
    if args.output == Format::Json {
        return output::json_text(&response.body);
    }
    let secrets: List<SecretInfo> = client.parse(&response.body)?;
    let row = |secret: SecretInfo| [secret.name, age(secret.changed_at_ms), secret.key_id];
    output::line(&output::table(
        ["name", "set", "key"],
        secrets.items.into_iter().map(row),
    ))
}

async fn change(
    args: &ClientArgs,
    path: &[&str],
    changes: Map<String, Value>,
) -> Result<(), Failure> {
    let client = Client::new(args)?;
    client
        .send(client.request(Method::PATCH, path).json(&changes))
        .await
        .map(drop)
}

/// The new values by name.
fn assignments(texts: Vec<String>) -> Result<Map<String, Value>, Failure> {
    let mut values = Map::new();
    for text in texts {
        let (name, value) = text
            .split_once('=')
            .ok_or_else(|| Failure::Usage(format!("{text:?} is not NAME=VALUE")))?;
        let value = utf8(input_file::read(Source::parse(value))?.into(), name)?;
        if values
            .insert(name.to_owned(), Value::String(value))
            .is_some()
        {
            return Err(Failure::Usage(format!("{name} is set twice")));
        }
    }
    Ok(values)
}

fn utf8(bytes: Vec<u8>, name: &str) -> Result<String, Failure> {
    String::from_utf8(bytes)
        .map_err(|_| Failure::Usage(format!("the value of {name} is not UTF-8")))
}

/// A single line loses the break that `echo` or the Enter key has added. A document, such as a key in PEM, keeps all its bytes.
fn without_entered_break(secret: &str) -> &str {
    match secret.strip_suffix('\n') {
        Some(line) if !line.contains('\n') => line.strip_suffix('\r').unwrap_or(line),
        _ => secret,
    }
}

/// Reads a secret from standard input.
fn read_secret(name: &ConfigName) -> Result<String, Failure> {
    let stdin = io::stdin();
    let read = if stdin.is_terminal() {
        message::print(&format!("enter the value of {name}; it is not shown:"));
        read_hidden_line(&stdin).map(String::into_bytes)
    } else {
        let mut bytes = Vec::new();
        stdin.lock().read_to_end(&mut bytes).map(|_| bytes)
    };
    let bytes = read.map_err(|source| Failure::Read {
        what: "standard input".to_owned(),
        source,
    })?;
    let secret = utf8(bytes, name.as_str())?;
    let secret = without_entered_break(&secret);
    if secret.is_empty() {
        return Err(Failure::Usage(
            "standard input is empty; `oprc class secret rm` removes a secret".into(),
        ));
    }
    Ok(secret.to_owned())
}

/// Reads a line from the terminal, which does not show it.
fn read_hidden_line(stdin: &io::Stdin) -> io::Result<String> {
    let shown = tcgetattr(stdin)?;
    let mut hidden = shown.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(stdin, OptionalActions::Flush, &hidden)?;
    let mut line = String::new();
    let read = stdin.read_line(&mut line);
    tcsetattr(stdin, OptionalActions::Flush, &shown)?;
    read.map(|_| line)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_single_line_loses_its_break() {
        for (input, secret) in [
            ("a\n", "a"),
            ("a\r\n", "a"),
            (" a\r", " a\r"),
            ("a\nb\n", "a\nb\n"),
        ] {
            assert_eq!(without_entered_break(input), secret);
        }
    }

    #[test]
    fn values_are_texts() {
        let assign =
            |texts: &[&str]| assignments(texts.iter().map(|&text| text.to_owned()).collect());
        let values = assign(&["A=1", "B=x=y", "C="]).unwrap();
        assert_eq!(
            Value::Object(values),
            serde_json::json!({ "A": "1", "B": "x=y", "C": "" })
        );
        for texts in [&["A"][..], &["A=1", "A=2"]] {
            assert!(matches!(assign(texts), Err(Failure::Usage(_))));
        }
    }
}
