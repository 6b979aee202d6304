//! The commands on a page of the documentation, as a test runs them. The first line of a block says
//! how:
//!
//! | block | meaning |
//! | --- | --- |
//! | `console` | a line that begins with `$ ` is a command, and the lines up to the next command are its output |
//! | `console example` | the same, but the output depends on the server and is not compared |
//! | `console stream` | the same, but the command can run without end, and is stopped after a second |
//! | `sh` | each line is a command |
//! | `LANGUAGE file=PATH` | the content of a file |
//!
//! A line `<!-- test: COMMAND -->`, which readers do not see, prepares what the text assumes. Other
//! blocks do not run.
//!
//! - `...` in an output stands for any text, such as a path or an age;
//! - a command without an output may print anything;
//! - a command must succeed, unless its output begins with `error:`.
//!
//! A page can have alternatives, such as the same code in several languages. Each is a section from
//! a line `<details><summary>NAME</summary>` to a line `</details>`; see [`variants`].

use std::collections::BTreeSet;
use std::fmt::Write as _;

/// A command on a page.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub command: String,
    /// Empty if the output is not compared.
    pub output: String,
}

impl Step {
    /// A command that may print anything.
    pub fn new(command: impl Into<String>) -> Self {
        Self {
            command: command.into(),
            output: String::new(),
        }
    }
}

/// All steps of a page in Markdown, in their order.
///
/// # Panics
/// If a block of type `console` begins with output.
pub fn steps(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if let Some(kind) = line.strip_prefix("```") {
            let block: Vec<_> = lines.by_ref().take_while(|line| *line != "```").collect();
            steps.extend(block_steps(kind, &block));
        } else if let Some(hidden) = line.strip_prefix("<!-- test: ") {
            steps.push(Step::new(hidden.trim_end_matches(" -->")));
        }
    }
    steps
}

/// For each name of an alternative on the page, that name and the text without the sections of the
/// other alternatives. The result is ordered by name, and is empty for a page without alternatives.
pub fn variants(page: &str) -> Vec<(&str, String)> {
    let names: BTreeSet<_> = page.lines().filter_map(alternative).collect();
    let text_of = |name: &str| {
        let mut is_other = false;
        let lines = page.lines().filter(|line| {
            if let Some(section) = alternative(line) {
                is_other = section != name;
            } else if *line == "</details>" {
                is_other = false;
            }
            !is_other
        });
        lines.collect::<Vec<_>>().join("\n")
    };
    names
        .into_iter()
        .map(|name| (name, text_of(name)))
        .collect()
}

/// The name of the alternative that begins with this line.
fn alternative(line: &str) -> Option<&str> {
    line.strip_prefix("<details><summary>")?
        .strip_suffix("</summary>")
}

fn block_steps(kind: &str, lines: &[&str]) -> Vec<Step> {
    if let Some((_, path)) = kind.split_once(" file=") {
        let content = lines.join("\n");
        let command = format!("cat >{path} <<'END_OF_FILE'\n{content}\nEND_OF_FILE");
        return vec![Step::new(command)];
    }
    let commands = || transcript(lines, "$ ").into_iter().map(|step| step.command);
    match kind {
        "console" => transcript(lines, "$ "),
        "console example" => commands().map(Step::new).collect(),
        "console stream" => commands()
            .map(|command| Step::new(format!("timeout 1 {command}\n(($? % 124 == 0))")))
            .collect(),
        "sh" => transcript(lines, ""),
        _ => Vec::new(),
    }
}

/// Divides lines into the commands, which begin with `prompt`, and their output.
fn transcript(lines: &[&str], prompt: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for line in lines {
        match (steps.last_mut(), line.strip_prefix(prompt)) {
            (Some(step), _) if step.command.ends_with('\\') => {
                write!(step.command, "\n{line}").expect("a string grows");
            }
            (_, Some(command)) => steps.push(Step::new(command)),
            (step, None) => {
                let step = step.expect("a block begins with a command");
                writeln!(step.output, "{line}").expect("a string grows");
            }
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_belongs_to_the_command_above() {
        let page = "text\n```console\n$ a 1\nx\n\ny\n$ b\n```\n```\n$ c\n```\n";
        let first = Step {
            command: "a 1".into(),
            output: "x\n\ny\n".into(),
        };
        assert_eq!(steps(page), [first, Step::new("b")]);
    }

    #[test]
    fn variant_has_the_common_steps_and_those_of_its_own_sections() {
        let page = "<!-- test: first -->\n\
            <details><summary>B</summary>\n<!-- test: b -->\n</details>\n\
            <details><summary>A</summary>\n<!-- test: a -->\n</details>\n\
            <!-- test: last -->\n";
        let found: Vec<_> = variants(page)
            .into_iter()
            .map(|(name, text)| (name, steps(&text)))
            .collect();
        let with = |own| ["first", own, "last"].map(Step::new).into();
        assert_eq!(found, [("A", with("a")), ("B", with("b"))]);
    }

    #[test]
    fn block_with_a_path_writes_the_file() {
        let page = "```ts file=src/a.ts\nconst a = `$ b`;\n```\n";
        let command = "cat >src/a.ts <<'END_OF_FILE'\nconst a = `$ b`;\nEND_OF_FILE";
        assert_eq!(steps(page), [Step::new(command)]);
    }

    #[test]
    fn hidden_commands_scripts_and_examples_have_no_output() {
        let page = "<!-- test: a -->\n```sh\nb \\\n  1\nc\n```\n```console example\n$ d\nx\n```\n";
        assert_eq!(steps(page), ["a", "b \\\n  1", "c", "d"].map(Step::new));
    }
}
