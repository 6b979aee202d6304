//! `oprc class config` and `oprc class secret`: change and list what the code of a class reads as
//! its configuration.

use std::io::{self, BufRead as _, IsTerminal as _};

use clap::{Args, ValueEnum};
use oprc_gateway::documents::{Listing, SecretDocument, ValueDocument};
use oprc_text::TextReader;
use oprc_types::id::{ClassName, ConfigName};
use reqwest::Method;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::{Map, Value, json};

use crate::arguments::address::{Source, class_path};
use crate::arguments::input_file;
use crate::arguments::secret::Secret;
use crate::client::Client;
use crate::failure::{Failure, Result, cannot_read};
use crate::terminal::relative_time::age;
use crate::terminal::{message, output};

/// `oprc class config`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class config set Shop CURRENCY=EUR TERMS=@terms.txt\n  oprc class config ls Shop\n  oprc class config rm Shop TERMS"
)]
pub(crate) struct ConfigArgs {
    /// What to do
    #[arg(value_name = "set|ls|rm")]
    pub(crate) action: ConfigAction,
    /// The class
    pub(crate) class: ClassName,
    /// With set: the new values, where @FILE reads a file and @- standard input; with rm: the names
    #[arg(value_name = "NAME[=VALUE]", required_if_eq_any([("action", "set"), ("action", "rm")]))]
    pub(crate) values: Vec<String>,
}

/// `oprc class secret`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class secret set Shop API_KEY             # asks for the value\n  \
    oprc class secret set Shop API_KEY < api-key\n  oprc class secret ls Shop"
)]
pub(crate) struct SecretArgs {
    /// What to do
    #[arg(value_name = "set|ls|rm")]
    pub(crate) action: ConfigAction,
    /// The class
    pub(crate) class: ClassName,
    /// With set and rm: the name of the secret. The value is read from standard input; a terminal
    /// does not show it. A single line loses its line break
    #[arg(value_name = "NAME", required_if_eq_any([("action", "set"), ("action", "rm")]))]
    pub(crate) name: Option<Secret>,
}

/// Actions of `oprc class config` and `oprc class secret`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ConfigAction {
    /// Add or replace
    Set,
    /// List
    Ls,
    /// Remove
    Rm,
}

/// `oprc class config`.
pub(super) async fn config(client: &Client, args: ConfigArgs) -> Result<()> {
    let path = class_path(&args.class, &["config"]);
    let removed = |name| (name, Value::Null);
    let changes = match args.action {
        ConfigAction::Set => assignments(args.values)?,
        ConfigAction::Rm => args.values.into_iter().map(removed).collect(),
        ConfigAction::Ls if args.values.is_empty() => return client.get(&path).show(values).await,
        ConfigAction::Ls => return Err(Failure::usage("ls takes no names")),
    };
    let request = client.request(Method::PATCH, &path);
    request.json(&changes).send().await.map(drop)
}

/// `oprc class secret`.
pub(super) async fn secret(client: &Client, args: SecretArgs) -> Result<()> {
    let path = class_path(&args.class, &["secrets"]);
    let Some(name) = args.name else {
        return client.get(&path).show(secrets).await;
    };
    // the error of the parser repeats the text, which can be a secret in the wrong place
    let name = ConfigName::parse(name.reveal()).map_err(|error| {
        let source = "the value is read from standard input";
        Failure::Usage(format!("a name has {}; {source}", error.allowed))
    })?;
    let changes = match args.action {
        ConfigAction::Set => json!({ name.as_str(): read_secret(&name)? }),
        ConfigAction::Rm => json!({ name.as_str(): null }),
        ConfigAction::Ls => return Err(Failure::usage("ls takes no name")),
    };
    let request = client.request(Method::PATCH, &path);
    request.json(&changes).send().await.map(drop)
}

fn values(listing: Listing<ValueDocument>) -> String {
    let rows = listing.items.into_iter().map(|it| {
        let set = it.changed_at_ms.map_or_else(|| "manifest".to_owned(), age);
        [it.name, it.value, set]
    });
    output::table(["name", "value", "set"], rows)
}

fn secrets(listing: Listing<SecretDocument>) -> String {
    let row = |it: SecretDocument| [it.name, age(it.changed_at_ms), it.key_id];
    output::table(["name", "set", "key"], listing.items.into_iter().map(row))
}

/// The new values by name.
fn assignments(texts: Vec<String>) -> Result<Map<String, Value>> {
    let mut values = Map::new();
    for text in texts {
        let (name, value) = text
            .split_once('=')
            .ok_or_else(|| Failure::Usage(format!("{text:?} is not NAME=VALUE")))?;
        let value = input_file::text(Source::parse(value))?;
        if values.insert(name.to_owned(), value.into()).is_some() {
            return Err(Failure::Usage(format!("{name} is set twice")));
        }
    }
    Ok(values)
}

/// A single line loses the break that `echo` or the Enter key has added. A document, such as a key
/// in PEM, keeps all its line breaks.
fn without_entered_break(secret: &str) -> &str {
    match secret.strip_suffix('\n') {
        Some(line) if !line.contains('\n') => line.strip_suffix('\r').unwrap_or(line),
        _ => secret,
    }
}

/// Reads a secret from standard input.
fn read_secret(name: &ConfigName) -> Result<String> {
    let stdin = io::stdin();
    let secret = if stdin.is_terminal() {
        message::print(&format!("enter the value of {name}; it is not shown:"));
        read_hidden_line(&stdin).map_err(cannot_read("standard input"))?
    } else {
        input_file::text(Source::Stdin)?
    };
    let secret = without_entered_break(&secret);
    if secret.is_empty() {
        return Err(Failure::usage(
            "standard input is empty; `oprc class secret rm` removes a secret",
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
    let read = TextReader::new(stdin.lock()).read_line(&mut line);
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
