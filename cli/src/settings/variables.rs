//! Finds the environment variables that have no effect: empty ones, and those that look like
//! settings, but that nothing reads. A misspelt `OPRC_AUTH` would otherwise start a server without
//! authentication, and say nothing.

use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::Command;

use super::tuning::{Tuning, variable_of};

const PREFIX: &str = "OPRC_";

/// The variables that the SDKs, the installer and the scripts of the repository read or set.
const OF_OTHER_PROGRAMS: [&str; 9] = [
    "OPRC_BINARY",
    "OPRC_CHECKOUT",
    "OPRC_DEV",
    "OPRC_DEV_SESSION",
    "OPRC_ENGINE_TUNING",
    "OPRC_EXAMPLES",
    "OPRC_HOSTS",
    "OPRC_INSTALL_DIR",
    "OPRC_PGO",
];
/// The prefixes of the variables of tests and benchmarks.
const OTHER_PREFIXES: [&str; 3] = ["OPRC_BENCH_", "OPRC_SOAK_", "OPRC_TEST_"];

/// The prefixes of the settings that this program or one of its libraries reads.
const READ_PREFIXES: [&str; 7] = [
    PREFIX,
    "AWS_",
    "AZURE_",
    "GOOGLE_",
    "OTEL_",
    "SSL_CERT_",
    "ZENOH_",
];
/// The other variables that they read.
const READ_NAMES: [&str; 4] = ["DOCKER_CONFIG", "HOME", "RUST_LOG", "TMPDIR"];
/// The prefixes of the settings that protect a server. An empty variable stays, so that its value
/// is checked: a deployment that has lost a value must not start without that protection.
const PROTECTING_PREFIXES: [&str; 5] = [
    "OPRC_AUTH",
    "OPRC_JWT_",
    "OPRC_MESH_SECRET",
    "OPRC_SECRETS_",
    "OPRC_TLS_",
];

/// Returns the names of the settings among `variables` that are empty. `main` removes them from the
/// environment, because Compose files, charts and CI systems pass an empty variable for a value
/// that is not set. The variables of other programs stay, because a build inherits them, and an
/// empty `RUSTFLAGS` has a meaning there.
pub(crate) fn empty_settings(variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<String> {
    let is_read = |name: &String| {
        READ_NAMES.contains(&name.as_str()) || READ_PREFIXES.iter().any(|it| name.starts_with(it))
    };
    let empty = variables.filter(|(_, value)| value.is_empty());
    let names = empty.filter_map(|(name, _)| name.into_string().ok());
    let protects = |name: &String| PROTECTING_PREFIXES.iter().any(|it| name.starts_with(it));
    names
        .filter(|name| is_read(name) && !protects(name))
        .collect()
}

/// Returns a warning for each of `names` that begins with `OPRC_` and is no setting. The settings
/// are the variables of all flags of `root`, those of the tuning keys, and `without_flag`.
pub(crate) fn unknown_variables(
    root: impl FnOnce() -> Command,
    without_flag: &[&str],
    names: impl Iterator<Item = String>,
) -> Vec<String> {
    let is_foreign = |name: &str| {
        OF_OTHER_PROGRAMS.contains(&name) || OTHER_PREFIXES.iter().any(|it| name.starts_with(it))
    };
    let names = names.filter(|name| name.starts_with(PREFIX) && !is_foreign(name));
    let names: BTreeSet<String> = names.collect();
    if names.is_empty() {
        return Vec::new();
    }

    let mut settings: BTreeSet<String> = Tuning::keys().into_iter().map(variable_of).collect();
    settings.extend(without_flag.iter().map(|name| (*name).to_owned()));
    add_variables(&root(), &mut settings);

    let warning = |name: &String| {
        let wanted = name[PREFIX.len()..].to_uppercase();
        let similarity =
            |setting: &String| strsim::jaro_winkler(&wanted, setting.trim_start_matches(PREFIX));
        let nearest = settings
            .iter()
            .max_by(|one, other| similarity(one).total_cmp(&similarity(other)))?;
        Some(format!(
            "the environment variable {name} is no setting, and has no effect; the nearest setting is {nearest}"
        ))
    };
    names.difference(&settings).filter_map(warning).collect()
}

fn add_variables(command: &Command, variables: &mut BTreeSet<String>) {
    let own = command.get_arguments().filter_map(|flag| flag.get_env());
    variables.extend(own.map(|name| name.display().to_string()));
    for inner in command.get_subcommands() {
        add_variables(inner, variables);
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::command_line::Cli;

    fn warnings(names: &[&str]) -> Vec<String> {
        let names = names.iter().map(|name| (*name).to_owned());
        unknown_variables(Cli::command, &["OPRC_MESH_SECRET"], names)
    }

    #[test]
    fn settings_and_variables_of_other_programs_get_no_warning() {
        let flags = ["OPRC_AUTH", "OPRC_SERVER", "OPRC_REGISTRY_USER"];
        let others = [
            "OPRC_GROUPS",
            "OPRC_MESH_SECRET",
            "OPRC_DEV",
            "OPRC_TEST_SEED",
            "PATH",
        ];
        assert_eq!(warnings(&[&flags[..], &others[..]].concat()), [""; 0]);
    }

    #[test]
    fn only_empty_variables_of_this_program_are_removed() {
        let variables = [
            ("OPRC_LISTEN", ""),
            ("OPRC_ZONE", "a"),
            ("OPRC_AUTH", ""),
            ("OPRC_TLS_CLIENT_CA", ""),
            ("AWS_REGION", ""),
            ("RUST_LOG", ""),
            ("RUSTFLAGS", ""),
        ];
        let variables = variables.map(|(name, value)| (name.into(), value.into()));
        assert_eq!(
            empty_settings(variables.into_iter()),
            ["OPRC_LISTEN", "AWS_REGION", "RUST_LOG"]
        );
    }

    #[test]
    fn warning_names_the_nearest_setting() {
        for (name, nearest) in [
            ("OPRC_AUHT", "OPRC_AUTH"),
            ("OPRC_AUTHENTICATION", "OPRC_AUTH"),
            ("OPRC_DATADIR", "OPRC_DATA_DIR"),
            ("OPRC_data_dir", "OPRC_DATA_DIR"),
            ("OPRC_MAX_CONNECTION", "OPRC_MAX_CONNECTIONS"),
        ] {
            let found = warnings(&[name]);
            assert!(
                found[0].contains(name) && found[0].ends_with(nearest),
                "{found:?}"
            );
        }
    }
}
