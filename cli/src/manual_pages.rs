//! Manual pages, generated from the declarations in [`crate::args`].

use std::{fs, io};

use clap::{Command, CommandFactory as _};

use crate::args::{Cli, ManArgs};
use crate::failure::Failure;
use crate::output;

/// `oprc man`.
pub(crate) fn run(args: &ManArgs) -> Result<(), Failure> {
    let root = built();
    let Some(dir) = &args.dir else {
        return output::raw(&page(named(&root, &args.command)?)?);
    };
    for command in pages(&root) {
        let file = dir.join(format!("{}.1", title(command)));
        let failed = |source| Failure::Create {
            what: file.display().to_string(),
            source,
        };
        fs::write(&file, page(command)?).map_err(failed)?;
    }
    Ok(())
}

fn built() -> Command {
    let mut root = Cli::command();
    root.build();
    root
}

/// A command and everything below it that is not hidden.
fn pages(command: &Command) -> Vec<&Command> {
    let below = command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set());
    [command].into_iter().chain(below.flat_map(pages)).collect()
}

/// The command with these words, such as `key create`.
fn named<'c>(root: &'c Command, words: &[String]) -> Result<&'c Command, Failure> {
    words.iter().try_fold(root, |command, word| {
        let found = command
            .find_subcommand(word)
            .filter(|subcommand| !subcommand.is_hide_set());
        found.ok_or_else(|| {
            let name = words.join(" ");
            Failure::Usage(format!(
                "there is no command {name}; `oprc --help` lists the commands"
            ))
        })
    })
}

/// The name of a page, such as `oprc-deploy`.
fn title(command: &Command) -> &str {
    command
        .get_display_name()
        .unwrap_or_else(|| command.get_name())
}

fn page(command: &Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).render(&mut page)?;
    Ok(page)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn every_command_has_a_manual_page() {
        let root = built();
        let titles: Vec<_> = pages(&root).into_iter().map(title).collect();
        assert_eq!(titles[0], "oprc");
        assert!(
            titles.contains(&"oprc-deploy") && !titles.contains(&"oprc-reference"),
            "{titles:?}"
        );
        assert!(
            titles.contains(&"oprc-key") && titles.contains(&"oprc-key-create"),
            "{titles:?}"
        );
        for command in pages(&root) {
            let page = String::from_utf8(page(command).unwrap()).unwrap();
            assert!(
                page.contains(&format!(".TH {} 1", title(command))),
                "{page}"
            );
        }
    }

    #[test]
    fn manual_page_describes_the_flags() {
        let root = built();
        let find = |words: &str| {
            named(
                &root,
                &words.split(' ').map(str::to_owned).collect::<Vec<_>>(),
            )
        };
        let page = String::from_utf8(page(find("up").unwrap()).unwrap()).unwrap();
        for part in [
            "data\\-dir",
            "OPRC_DATA_DIR",
            "Directory of all durable data",
        ] {
            assert!(page.contains(part), "{part} in {page}");
        }
        assert_eq!(title(find("key create").unwrap()), "oprc-key-create");
        assert!(matches!(find("key fly"), Err(Failure::Usage(why)) if why.contains("key fly")));
        assert!(find("reference").is_err() && find("create").is_err());
    }
}
