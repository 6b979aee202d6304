//! The settings file. Its values become the defaults of the declared flags, so a flag has
//! precedence over its environment variable, that over the file, and the file over the built-in
//! default.
//!
//! A key is the long name of a flag. At the top level it applies to every command that has the
//! flag, and in a table named after a command to that command only:
//!
//! ```toml
//! server = "http://10.0.0.1:8080"
//! [host]
//! data-dir = "/var/lib/oprc"
//! join = ["quic/10.0.0.2:7447", "quic/10.0.0.3:7447"]
//! ```
//!
//! The table `[tuning]` has the settings without flags: see [`Tuning`].

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgGroup, Command};
use toml::{Table, Value};

use super::tuning::{Tuning, text_of};
use crate::failure::{Failure, Result};

/// Reads the settings file that the command line `args` or the environment names. Returns `command`
/// with its values as defaults, and the table `[tuning]`.
///
/// # Errors
/// The file cannot be read, is not TOML, or has a key that no command knows.
pub(crate) fn with_settings_file(command: Command, args: &[OsString]) -> Result<(Command, Table)> {
    let Some(path) = config_path(args) else {
        return Ok((command, Table::new()));
    };
    let name = format!("the settings file {}", path.display());
    let text = oprc_text::read(&path)
        .map_err(|error| Failure::Usage(format!("cannot read {name}: {error}")))?;
    let invalid = |error| Failure::Usage(format!("{name} is not valid: {error}"));
    let mut table: Table = text.parse().map_err(invalid)?;
    let tuning = table.remove("tuning").map(Value::try_into);
    let tuning = tuning.transpose().map_err(invalid)?;
    let command = with_table(command, &table)
        .map_err(|reason| Failure::Usage(format!("{name} sets {reason}")))?;
    Ok((command, tuning.unwrap_or_default()))
}

/// The path of the settings file. It is searched without the parser, which would stop at an error
/// in another flag.
fn config_path(args: &[OsString]) -> Option<PathBuf> {
    let mut args = args.iter().skip(1).take_while(|arg| *arg != "--");
    while let Some(arg) = args.next() {
        match arg.to_str().and_then(|arg| arg.strip_prefix("--config")) {
            Some("") => return args.next().map(PathBuf::from),
            Some(rest) if rest.starts_with('=') => return Some(rest[1..].into()),
            _ => {}
        }
    }
    std::env::var_os("OPRC_CONFIG").map(PathBuf::from)
}

/// Applies the keys for all commands first, so that the tables of single commands override them. An
/// error begins with the key.
fn with_table(mut command: Command, table: &Table) -> Result<Command, String> {
    for (key, value) in table.iter().filter(|(_, value)| !value.is_table()) {
        let values = defaults(&command, key, value).map_err(|why| format!("{key}: {why}"))?;
        command = with_default(command, key, &values);
    }
    for (name, value) in table {
        let Some(own) = value.as_table() else {
            continue;
        };
        let unknown = || format!("[{name}]: there is no such command");
        let inner = command.find_subcommand(name).ok_or_else(unknown)?.clone();
        let inner = with_table(inner, own).map_err(|reason| format!("{name}.{reason}"))?;
        command = command.mut_subcommand(name, |_| inner);
    }
    Ok(command)
}

/// The texts of a value for the flag `key`. They are leaked, because clap needs defaults with a
/// static lifetime.
fn defaults(
    command: &Command,
    key: &str,
    value: &Value,
) -> Result<Vec<&'static str>, &'static str> {
    let values = match (
        find_flag(command, key).map(Arg::get_action),
        value.as_array(),
    ) {
        _ if key == "config" => return Err("a settings file cannot name another"),
        (None, _) if Tuning::keys().contains(&key) => return Err("it belongs in [tuning]"),
        (None, _) => return Err("there is no such flag"),
        (Some(ArgAction::Append), Some(items)) => items.as_slice(),
        (_, Some(_)) => return Err("the flag takes one value"),
        (_, None) => std::slice::from_ref(value),
    };
    let is_other = |it: &Value| it.is_array() || it.is_table() || it.is_datetime();
    if values.iter().any(is_other) {
        return Err("a value must be a string, a number, true or false");
    }
    Ok(values.iter().map(|value| &*text_of(value).leak()).collect())
}

/// The flag with this name in the command or its subcommands.
fn find_flag<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    let mut flags = command.get_arguments();
    let mut below = command.get_subcommands();
    let own = flags.find(|flag| flag.get_long() == Some(name));
    own.or_else(|| below.find_map(|inner| find_flag(inner, name)))
}

/// Sets the default of the flag `key` in the command and its subcommands.
///
/// Flags among which the user must choose get none. Otherwise `replicas`, which is meant for hosts,
/// would become a part of each `oprc cluster grid update`.
fn with_default(command: Command, key: &str, values: &[&'static str]) -> Command {
    let required = command.get_groups().filter(|group| group.is_required_set());
    let choices: Vec<_> = required.flat_map(ArgGroup::get_args).cloned().collect();

    command
        .mut_subcommands(|inner| with_default(inner, key, values))
        .mut_args(|flag| match flag.get_long() {
            Some(name) if name == key && !choices.contains(flag.get_id()) => {
                flag.default_values(values)
            }
            _ => flag,
        })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::command_line::Cli;

    /// The values that a flag has after the line, with commas between them.
    fn value(file: &str, line: &str, flag: &str) -> Result<String, String> {
        let command = with_table(Cli::command(), &file.parse().unwrap())?;
        let mut matches = &command
            .try_get_matches_from(line.split(' '))
            .map_err(|error| error.to_string())?;
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        let values: Vec<_> = matches
            .get_raw(flag)
            .unwrap()
            .map(|value| value.to_str().unwrap())
            .collect();
        Ok(values.join(","))
    }

    #[test]
    fn flag_overrides_the_file_and_the_file_the_default() {
        let listen = |file, line| value(file, line, "listen").unwrap();
        let file = "listen = '127.0.0.1:1'\n[up]\nlisten = '127.0.0.1:2'";
        assert_eq!(listen("", "oprc up"), "127.0.0.1:8080");
        assert_eq!(listen(file, "oprc up"), "127.0.0.1:2");
        assert_eq!(listen(file, "oprc gateway"), "127.0.0.1:1");
        assert_eq!(listen(file, "oprc up --listen 127.0.0.1:3"), "127.0.0.1:3");
    }

    #[test]
    fn lists_numbers_and_switches_are_accepted() {
        let file = "[host]\njoin = ['tcp/a:1', 'tcp/b:2']\nreplicas = 7\n[rm]\npurge = true";
        assert_eq!(value(file, "oprc host", "join").unwrap(), "tcp/a:1,tcp/b:2");
        assert_eq!(value(file, "oprc host", "replicas").unwrap(), "7");
        assert_eq!(value(file, "oprc rm A", "purge").unwrap(), "true");
    }

    #[test]
    fn keys_reach_the_commands_of_groups() {
        let file = "server = 'http://all'\n[cluster.audit]\nserver = 'http://one'";
        let server = |line| value(file, line, "server").unwrap();
        assert_eq!(server("oprc work ls A"), "http://all");
        assert_eq!(server("oprc class ls --server http://flag"), "http://flag");
        assert_eq!(server("oprc cluster verify"), "http://all");
        assert_eq!(server("oprc cluster audit"), "http://one");
    }

    #[test]
    fn error_names_the_invalid_key_or_value() {
        for (file, part) in [
            ("lisen = 'x'", "lisen"),
            ("[upp]\nlisten = 'x'", "[upp]"),
            ("[up]\nserver = 'x'", "up.server"),
            ("config = 'other.toml'", "config"),
            ("listen = ['a', 'b']", "one value"),
            ("listen = 1979-05-27", "a string"),
            ("[up]\nlisten = 'nowhere'", "nowhere"),
            ("[up]\ngroups = 2", "up.groups: it belongs in [tuning]"),
        ] {
            let error = value(file, "oprc up", "listen").unwrap_err();
            assert!(error.contains(part), "{file}: {error}");
        }
    }

    #[test]
    fn config_flag_is_found_at_any_position() {
        let found =
            |line: &str| config_path(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        for line in [
            "oprc --config a.toml up",
            "oprc up --config=a.toml",
            "oprc up --listen x --config a.toml",
        ] {
            assert_eq!(found(line), Some("a.toml".into()), "{line}");
        }
        assert_eq!(found("oprc invoke A/b m -- --config"), None);
    }
}
