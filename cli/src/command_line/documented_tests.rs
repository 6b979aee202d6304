//! The command lines of the guide that no test can run are valid. They are in code blocks without a
//! type.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use clap::Parser as _;
use clap::error::ErrorKind;

use super::Cli;

/// Words that a reader replaces, and valid values for them.
const PLACEHOLDERS: [(&str, &str); 2] = [
    ("HOST", "3f2a9c01b7d4e655"),
    (
        "DIGEST",
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
    ),
];
/// Words at which the arguments of a command end.
const ENDS: [&str; 6] = ["&", "&&", "|", "<", ">", ">>"];
/// Stands for arguments that the page leaves out.
const MORE: &str = "...";

/// The lines that begin with `oprc` in the code blocks without a type, without a prompt.
fn commands(page: &str) -> Vec<String> {
    let joined = page.replace("\\\n", " ");
    let blocks = joined.split("\n```").skip(1).step_by(2);
    let of_block = |block: &str| -> Vec<String> {
        let prompt = if block.contains("\n$ ") { "$ " } else { "" };
        let lines = block.lines().filter_map(|line| line.strip_prefix(prompt));
        let commands = lines.filter(|line| line.starts_with("oprc "));
        commands.map(str::to_owned).collect()
    };
    let untyped = blocks.filter(|block| block.starts_with('\n'));
    untyped.flat_map(of_block).collect()
}

fn parse(line: &str) -> Result<(), clap::Error> {
    let replace = |line: String, (name, value)| line.replace(name, value);
    let line = PLACEHOLDERS.into_iter().fold(line.to_owned(), replace);
    let words = shlex::split(&line).unwrap().into_iter();
    let words = words.take_while(|word| word != MORE && !ENDS.contains(&word.as_str()));
    match Cli::try_parse_from(words) {
        Err(error)
            if error.kind() == ErrorKind::MissingRequiredArgument && line.ends_with(MORE) =>
        {
            Ok(())
        }
        parsed => parsed.map(drop),
    }
}

#[test]
fn commands_of_the_guide_are_valid() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let parts = ["start", "concepts", "build", "call", "operate"];
    let files = parts
        .into_iter()
        .flat_map(|part| fs::read_dir(docs.join(part)).unwrap());
    let pages = files
        .map(|file| file.unwrap().path())
        .filter(|file| file.extension() == Some("md".as_ref()));
    let pages = pages.map(|page| fs::read_to_string(page).unwrap());
    let lines: Vec<_> = pages.flat_map(|page| commands(&page)).collect();
    assert!(lines.len() > 20, "{lines:?}");
    let failure = |line| parse(line).err().map(|error| format!("{line}\n{error}"));
    let failures: Vec<_> = lines
        .iter()
        .map(String::as_str)
        .filter_map(failure)
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn unknown_flag_is_found() {
    assert!(parse("oprc cluster drain HOST  # comment").is_ok());
    assert!(parse("oprc cluster drain HOST --fast").is_err());
}
