//! Checks the settings of a server, from flags, environment and settings file.

use std::ffi::OsString;
use std::path::PathBuf;

use super::finding::Finding;
use crate::failure::Failure;
use crate::server::command::{ServerCommand, ServerSettings};
use crate::server::settings_check::settings_errors;

const SETTINGS: &str = "settings";
/// The server command whose data directory is checked if none is named.
const DEFAULT_COMMAND: &str = "up";

/// The settings of a server, as far as other checks need them.
#[derive(Debug, Default)]
pub(super) struct CheckedSettings {
    pub(super) findings: Vec<Finding>,
    /// `None` if the server has no data.
    pub(super) data_dir: Option<PathBuf>,
    /// `None` for the default.
    pub(super) disk_reserve_bytes: Option<u64>,
}

/// Checks a server command with its flags.
///
/// Without a command, it checks nothing: this machine may run any kind of server, or none.
pub(super) fn check(settings: &ServerSettings, words: &[OsString]) -> CheckedSettings {
    let Some(name) = words.first().map(|name| name.display()) else {
        let detail =
            "not checked; to check them, add the server's command, such as `-- host` or `-- up`";
        return CheckedSettings {
            findings: vec![Finding::ok(SETTINGS, detail)],
            ..check(settings, &[DEFAULT_COMMAND.into()])
        };
    };
    let error =
        |it: &Failure| Finding::error(SETTINGS, format!("oprc {name}: {}", it.with_sources()));
    let mut checked = CheckedSettings::default();
    checked.findings = match settings.parse(words) {
        Err(failure) => vec![error(&failure).remedy(format!("oprc {name} --help lists the flags, and docs/reference/settings.md the keys of [tuning]"))],
        Ok((command, tuning)) => {
            checked.data_dir = match &command {
                ServerCommand::Up(args) => Some(args.node.data_dir.clone()),
                ServerCommand::Host(args) => Some(args.node.data_dir.clone()),
                _ => None,
            };
            checked.disk_reserve_bytes = tuning.store.disk_reserve_bytes;
            settings_errors(command).iter().map(error).collect()
        }
    };
    if checked.findings.is_empty() {
        let detail = format!("those of oprc {name} do not contradict each other");
        checked.findings.push(Finding::ok(SETTINGS, detail));
    }
    checked
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::commands::cluster::doctor::finding::Severity;

    fn checked(config: Option<PathBuf>, line: &str) -> CheckedSettings {
        let words: Vec<_> = line.split_whitespace().map(OsString::from).collect();
        check(&crate::testing::server_settings(config), &words)
    }

    #[test]
    fn contradiction_and_unknown_flag_are_errors() {
        for (line, part) in [
            ("up --auth --allow-anonymous", "contradict"),
            ("host --no-such-flag", "--no-such-flag"),
            ("status", "only up"),
        ] {
            let findings = checked(None, line).findings;
            let [finding] = &findings[..] else {
                panic!("{line}: {findings:?}")
            };
            assert_eq!(finding.severity, Severity::Error);
            assert!(finding.text().contains(part), "{}", finding.text());
        }
    }

    #[test]
    fn no_server_is_assumed_without_a_command() {
        let settings = checked(None, "");
        let texts: Vec<_> = settings.findings.iter().map(Finding::text).collect();
        assert!(
            matches!(&texts[..], [text] if text.contains("not checked")),
            "{texts:?}"
        );
        assert_eq!(settings.data_dir, checked(None, "up").data_dir);
    }

    #[test]
    fn settings_file_is_read() {
        let temp = tempfile::tempdir().unwrap();
        let file = temp.path().join("oprc.toml");
        std::fs::write(
            &file,
            "[host]\ndata-dir = \"/data\"\n[tuning]\ndisk-reserve-mib = 2",
        )
        .unwrap();
        let host = checked(Some(file.clone()), "host");
        assert_eq!(
            (host.data_dir, host.disk_reserve_bytes),
            (Some("/data".into()), Some(2 << 20))
        );
        assert_eq!(
            host.findings
                .iter()
                .map(|finding| finding.severity)
                .collect::<Vec<_>>(),
            [Severity::Ok]
        );
        assert_ne!(checked(Some(file), "").data_dir, Some("/data".into()));
    }
}
