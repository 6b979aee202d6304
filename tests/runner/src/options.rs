//! The command line, and the tests that it selects.

use std::io;
use std::process::Command;

use crate::suite::{Share, Suite};

const USAGE: &str = "usage: scripts/test [--all | --merge | --share NUMBER | --share commit]... \
                     [--lib | --bins | --test NAME]... [FILTER]...";

/// The command line.
#[derive(Default)]
pub(crate) struct Options {
    /// The suites that run. By default, that is the quick suite.
    suites: Vec<Suite>,
    /// The options of Cargo that select test binaries.
    pub(crate) targets: Vec<String>,
    /// Runs only the tests whose names contain one of these texts.
    filters: Vec<String>,
}

impl Options {
    /// Fails if an option is unknown, or names no share.
    pub(crate) fn parse(mut args: impl Iterator<Item = String>) -> io::Result<Self> {
        let mut options = Self::default();
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--all" => {
                    let shares = (0..Share::COUNT).map(Share::in_turn);
                    options.suites.extend([Suite::Quick, Suite::Merge]);
                    options.suites.extend(shares.map(Suite::Long));
                }
                "--merge" => options.suites.push(Suite::Merge),
                "--share" => {
                    let share = parse_share(&args.next().unwrap_or_default())?;
                    options.suites.push(Suite::Long(share));
                }
                "--lib" | "--bins" => options.targets.push(arg),
                "--test" => options.targets.extend([arg].into_iter().chain(args.next())),
                _ if arg.starts_with('-') => {
                    return Err(io::Error::other(format!("unknown option {arg}\n{USAGE}")));
                }
                _ => options.filters.push(arg),
            }
        }
        if options.suites.is_empty() {
            options.suites.push(Suite::Quick);
        }
        Ok(options)
    }

    /// Whether the tests of `suite` run.
    pub(crate) fn runs(&self, suite: Suite) -> bool {
        self.suites.contains(&suite)
    }

    /// Whether the filters accept the test with this full name, such as `odgm locks::tests::name`.
    pub(crate) fn accepts(&self, name: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|text| name.contains(text))
    }

    /// Lines that say how to repeat the shares of this run, and how to run the tests that it leaves
    /// out. A run of all tests has none.
    pub(crate) fn advice(&self) -> Vec<String> {
        let all = (0..Share::COUNT).map(Share::in_turn);
        let shares: Vec<_> = all.filter(|share| self.runs(Suite::Long(*share))).collect();
        if shares.len() as u64 == Share::COUNT {
            return Vec::new();
        }

        let count = Share::COUNT;
        let repeat =
            |share| format!("to repeat this share, one of {count}: scripts/test --share {share}");
        let area = "to run all tests of one area, also the long ones: scripts/test --all TEXT, \
                    with a part of their names such as console:: or tests/cluster";
        let mut lines: Vec<_> = shares.into_iter().map(repeat).collect();
        lines.push(area.to_owned());
        lines
    }
}

/// Parses the value of `--share`.
fn parse_share(text: &str) -> io::Result<Share> {
    if text == "commit" {
        return share_of_commit();
    }
    text.parse().ok().and_then(Share::numbered).ok_or_else(|| {
        let count = Share::COUNT;
        io::Error::other(format!(
            "there is no share '{text}'; allowed: 1 to {count}, or commit"
        ))
    })
}

/// The share that the hash of the current commit chooses. Fails outside a Git repository.
fn share_of_commit() -> io::Result<Share> {
    let done = Command::new("git").args(["rev-parse", "HEAD"]).output()?;
    let hash = String::from_utf8_lossy(&done.stdout);
    let number = u64::from_str_radix(hash.get(..8).unwrap_or_default(), 16);
    number.map(Share::in_turn).map_err(|_| {
        io::Error::other("--share commit needs a Git repository; give the number of a share")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(line: &str) -> io::Result<Options> {
        Options::parse(line.split_whitespace().map(str::to_owned))
    }

    /// `make test`, `--merge` and the shares together are `make test-all`, and do not overlap.
    #[test]
    fn each_test_is_in_exactly_one_part_of_all() {
        let all = options("--all").unwrap();
        let shares = (1..=Share::COUNT).map(|number| format!("--share {number}"));
        let lines = [String::new(), "--merge".to_owned()].into_iter();
        let parts: Vec<_> = lines
            .chain(shares)
            .map(|line| options(&line).unwrap())
            .collect();

        let reasons = [None, Some("merge: x"), Some("slow"), Some("needs root")];
        for (binary, repeats) in [("tests", 1), ("tests/e2e", 200)] {
            for suite in Suite::of_each(binary, reasons.repeat(repeats)) {
                let runs = parts.iter().filter(|part| part.runs(suite)).count();
                assert_eq!(runs, 1, "{suite:?}");
                assert!(all.runs(suite), "{suite:?}");
            }
        }
        assert!(!all.runs(Suite::Manual));
    }

    #[test]
    fn unknown_share_is_refused() {
        let beyond = format!("--share {}", Share::COUNT + 1);
        for line in ["--share", "--share 0", "--share --all", &beyond] {
            let error = options(line).err().unwrap().to_string();
            assert!(error.contains("allowed: 1 to"), "{line}: {error}");
        }
    }

    #[test]
    fn advice_names_the_share_and_the_command_for_an_area() {
        let [share, area] = &options("--merge --share 2").unwrap().advice()[..] else {
            panic!("the advice has two lines");
        };
        assert!(share.ends_with("scripts/test --share 2"), "{share}");
        assert!(area.contains("scripts/test --all TEXT"), "{area}");
        assert!(options("--all").unwrap().advice().is_empty());
    }
}
