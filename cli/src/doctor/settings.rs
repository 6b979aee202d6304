//! Checks the settings of a server, from flags, environment and settings file.

use std::ffi::OsString;
use std::path::PathBuf;

use super::finding::Finding;
use crate::args::{Command, StoreArgs};
use crate::failure::Failure;
use crate::{server, settings_file};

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

/// Checks a server command with its flags. `config` is the settings file, if a flag or variable names one.
///
/// Without a command, it checks nothing: this machine may run any kind of server, or none.
pub(super) fn check(config: Option<PathBuf>, command: Vec<OsString>) -> CheckedSettings {
    if command.is_empty() {
        let detail =
            "not checked; to check them, add the server's command, such as `-- host` or `-- up`";
        return CheckedSettings {
            findings: vec![Finding::ok(SETTINGS, detail)],
            ..check(config, vec![DEFAULT_COMMAND.into()])
        };
    }
    let name = command[0].to_string_lossy().into_owned();
    let file = config
        .into_iter()
        .flat_map(|file| [OsString::from("--config"), file.into_os_string()]);
    let line = [OsString::from("oprc")]
        .into_iter()
        .chain(file)
        .chain(command);
    match settings_file::parse(line) {
        Ok(cli) => check_command(&name, cli.command),
        Err(error) => {
            let error = error.to_string();
            // The parser of flags adds its usage after an empty line.
            let detail = error.split("\n\n").next().unwrap_or_default();
            let detail = detail.trim().trim_start_matches("error: ");
            let finding = Finding::error(SETTINGS, format!("oprc {name}: {detail}"));
            let findings = vec![finding.remedy(format!("oprc {name} --help lists the flags"))];
            CheckedSettings {
                findings,
                ..CheckedSettings::default()
            }
        }
    }
}

fn check_command(name: &str, command: Command) -> CheckedSettings {
    let store = server::store_args(&command);
    let data_dir = store.map(|store| store.data_dir.clone());
    let disk_reserve_bytes = store.and_then(StoreArgs::disk_reserve_bytes);
    let finding = |error: &Failure| {
        Finding::error(SETTINGS, format!("oprc {name}: {}", error.with_sources()))
    };
    let mut findings: Vec<_> = server::settings_errors(command)
        .iter()
        .map(finding)
        .collect();
    if findings.is_empty() {
        findings.push(Finding::ok(
            SETTINGS,
            format!("those of oprc {name} do not contradict each other"),
        ));
    }
    CheckedSettings {
        findings,
        data_dir,
        disk_reserve_bytes,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::doctor::finding::Severity;

    fn checked(config: Option<PathBuf>, line: &str) -> CheckedSettings {
        check(
            config,
            line.split_whitespace().map(OsString::from).collect(),
        )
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
        std::fs::write(&file, "[host]\ndata-dir = \"/data\"\ndisk-reserve-mib = 2").unwrap();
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
