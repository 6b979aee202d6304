//! Errors, hints and notes on standard error. Text of users, guests and servers is made safe for a
//! terminal here.
#![allow(
    clippy::print_stderr,
    reason = "all other files print through this one"
)]

use std::io::{self, IsTerminal as _};

use clap::builder::styling::{AnsiColor, Style};
use oprc_types::printable::printable;
use serde_json::Value;

use crate::failure::Failure;

/// Prints a message. On a terminal, the labels `error:`, `warning:`, `hint:` and `note:` at the
/// beginning of a line are colored, like those of errors about wrong usage.
pub(crate) fn print(text: &str) {
    let text = printable(text);
    let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    if no_color || !io::stderr().is_terminal() {
        return eprintln!("{}", text.trim_end());
    }
    let labels = [
        ("error:", AnsiColor::Red),
        ("warning:", AnsiColor::Red),
        ("hint:", AnsiColor::Green),
        ("note:", AnsiColor::Yellow),
    ];
    for line in text.trim_end().lines() {
        match labels.iter().find(|(label, _)| line.starts_with(label)) {
            Some((label, color)) => {
                let style = Style::new().bold().fg_color(Some((*color).into()));
                eprintln!("{style}{label}{style:#}{}", &line[label.len()..]);
            }
            None => eprintln!("{line}"),
        }
    }
}

/// Prints the error of a command.
pub(crate) fn failure(failure: &Failure, as_json: bool) {
    if as_json {
        document(&failure.document());
    } else {
        print(&failure.text());
    }
}

/// Prints a JSON document: unchanged, unless standard error is a terminal.
fn document(document: &Value) {
    let text = document.to_string();
    if io::stderr().is_terminal() {
        eprintln!("{}", printable(&text));
    } else {
        eprintln!("{text}");
    }
}
