//! The settings file. Its values become the defaults of the declared flags, so a flag has precedence over its
//! environment variable, that over the file, and the file over the built-in default.
//!
//! A key is the long name of a flag. At the top level it applies to every command that has the flag, and in a
//! table named after a command to that command only:
//!
//! ```toml
//! server = "http://10.0.0.1:8080"
//! [host]
//! data-dir = "/var/lib/oprc"
//! join = ["quic/10.0.0.2:7447", "quic/10.0.0.3:7447"]
//! ```

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use clap::{ArgAction, Command, CommandFactory as _, FromArgMatches as _};
use toml::{Table, Value};

use crate::args::{self, Cli, ClientArgs, UpArgs};
use crate::message;

/// The flag that names the settings file.
const CONFIG: &str = "config";

/// Why the command line or the settings file is not valid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    /// Wrong usage, or a request for help.
    #[error(transparent)]
    Flags(#[from] clap::Error),
    #[error("cannot read the settings file {path}: {source}")]
    Read { path: String, source: io::Error },
    #[error("the settings file {path} is not valid: {source}")]
    Syntax {
        path: String,
        source: toml::de::Error,
    },
    /// A key or its value is not valid.
    #[error("the settings file {path} sets {key}: {reason}")]
    Key {
        path: String,
        key: String,
        reason: &'static str,
    },
}

impl SettingsError {
    /// Prints the error or the help text and returns the exit code.
    pub(crate) fn report(&self) -> ExitCode {
        if let Self::Flags(error) = self {
            let _ = error.print(); // there is no other place to report an error of standard error
            return ExitCode::from(if error.use_stderr() { 2 } else { 0 });
        }
        message::print(&format!("error: {self}"));
        ExitCode::from(2)
    }
}

/// Parses the command line, with values from the environment and the settings file.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Cli, SettingsError> {
    let args: Vec<_> = args.into_iter().collect();
    Ok(Cli::from_arg_matches(
        &declaration(&args)?.try_get_matches_from(args)?,
    )?)
}

/// The flags of a server that another command runs in its process. The flags that are not given here come from the environment
/// and from the settings file `config`.
pub(crate) fn up_args(
    listen: SocketAddr,
    data_dir: &Path,
    config: Option<&Path>,
) -> Result<UpArgs, SettingsError> {
    let mut line: Vec<OsString> = vec!["oprc".into(), "up".into(), "--listen".into()];
    line.push(listen.to_string().into());
    line.push("--data-dir".into());
    line.push(data_dir.into());
    if let Some(config) = config {
        line.push("--config".into());
        line.push(config.into());
    }
    let args::Command::Up(args) = parse(line)?.command else {
        unreachable!("the line has the command `up`")
    };
    Ok(args)
}

/// The flags that name the server, from a client command that is still being typed. Required arguments can be
/// missing; after an invalid one, further flags are ignored.
pub(crate) fn client_args(args: &[OsString]) -> Option<ClientArgs> {
    let command = declaration(args).ok()?.ignore_errors(true);
    let matches = command.try_get_matches_from(args).ok()?;
    let mut innermost = matches.subcommand()?.1;
    while let Some((_, inner)) = innermost.subcommand() {
        innermost = inner;
    }
    ClientArgs::from_arg_matches(innermost).ok()
}

/// The declared command line, with the values of the settings file as defaults.
fn declaration(args: &[OsString]) -> Result<Command, SettingsError> {
    let command = Cli::command();
    match config_path(&command, args) {
        Some(path) => with_file(command, &path),
        None => Ok(command),
    }
}

/// The path of the settings file. It is searched without the parser, which would stop at an error in another
/// flag.
fn config_path(command: &Command, args: &[OsString]) -> Option<PathBuf> {
    let mut args = args.iter().skip(1).take_while(|arg| *arg != "--");
    while let Some(arg) = args.next() {
        match arg.to_str().and_then(|arg| arg.strip_prefix("--config")) {
            Some("") => return args.next().map(PathBuf::from),
            Some(rest) if rest.starts_with('=') => return Some(rest[1..].into()),
            _ => {}
        }
    }
    let variable = command
        .get_arguments()
        .find(|arg| arg.get_id() == CONFIG)
        .and_then(|arg| arg.get_env());
    variable
        .and_then(std::env::var_os)
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

fn with_file(command: Command, path: &PathBuf) -> Result<Command, SettingsError> {
    let name = path.display().to_string();
    let text = fs::read_to_string(path).map_err(|source| SettingsError::Read {
        path: name.clone(),
        source,
    })?;
    let table: Table = text.parse().map_err(|source| SettingsError::Syntax {
        path: name.clone(),
        source,
    })?;
    with_table(command, &table).map_err(|(key, reason)| SettingsError::Key {
        path: name,
        key,
        reason,
    })
}

/// A key that is not valid, and the reason.
type KeyError = (String, &'static str);

/// Applies the keys for all commands first, so that the tables of single commands override them.
fn with_table(mut command: Command, table: &Table) -> Result<Command, KeyError> {
    for (key, value) in table.iter().filter(|(_, value)| !value.is_table()) {
        let is_known;
        (command, is_known) = with_default(command, key, value)?;
        if !is_known {
            return Err((key.clone(), "no command has such a flag"));
        }
    }
    for (name, value) in table {
        if let Value::Table(own) = value {
            command = with_own_table(command, name, own)?;
        }
    }
    Ok(command)
}

fn with_own_table(command: Command, name: &str, table: &Table) -> Result<Command, KeyError> {
    let Some(mut sub) = command.find_subcommand(name).cloned() else {
        return Err((format!("[{name}]"), "there is no such command"));
    };
    for (key, value) in table {
        let is_known;
        (sub, is_known) = with_default(sub, key, value)?;
        if !is_known {
            return Err((format!("{name}.{key}"), "the command has no such flag"));
        }
    }
    Ok(command.mut_subcommand(name, |_| sub))
}

/// Makes `value` the default of the flag `key` in the command and its subcommands. Also returns whether one
/// of them has the flag.
fn with_default(
    mut command: Command,
    key: &str,
    value: &Value,
) -> Result<(Command, bool), KeyError> {
    let mut is_known = false;
    let names: Vec<_> = command
        .get_subcommands()
        .map(|sub| sub.get_name().to_owned())
        .collect();
    for name in names {
        if let Some(sub) = command.find_subcommand(&name).cloned() {
            let (sub, is_known_there) = with_default(sub, key, value)?;
            is_known |= is_known_there;
            command = command.mut_subcommand(&name, |_| sub);
        }
    }
    let Some(arg) = command
        .get_arguments()
        .find(|arg| arg.get_long() == Some(key))
    else {
        return Ok((command, is_known));
    };
    let invalid = |reason| Err((key.to_owned(), reason));
    if key == CONFIG {
        return invalid("a settings file cannot name another");
    }
    let takes_many = matches!(arg.get_action(), ArgAction::Append);
    let values: Option<Vec<_>> = match value {
        Value::Array(items) if takes_many => items.iter().map(scalar).collect(),
        Value::Array(_) => return invalid("the flag takes one value"),
        value => scalar(value).map(|text| vec![text]),
    };
    let Some(values) = values else {
        return invalid("a value must be a text, a number, true or false");
    };
    let id = arg.get_id().clone();
    Ok((command.mut_arg(id, |arg| arg.default_values(values)), true))
}

/// A value as text, as on the command line. It is leaked, because clap needs defaults with a static lifetime.
fn scalar(value: &Value) -> Option<&'static str> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Boolean(truth) => truth.to_string(),
        Value::Datetime(_) | Value::Array(_) | Value::Table(_) => return None,
    };
    Some(text.leak())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::args::Command as Oprc;

    fn parse_with(file: &str, line: &str) -> Result<Cli, String> {
        let command = with_table(Cli::command(), &file.parse().unwrap())
            .map_err(|(key, why)| format!("{key}: {why}"))?;
        let matches = command
            .try_get_matches_from(line.split(' '))
            .map_err(|error| error.to_string())?;
        Cli::from_arg_matches(&matches).map_err(|error| error.to_string())
    }

    fn listen(file: &str, line: &str) -> String {
        match parse_with(file, line).unwrap().command {
            Oprc::Up(args) => args.gateway.listen.to_string(),
            Oprc::Gateway(args) => args.listen.to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn flag_overrides_the_file_and_the_file_the_default() {
        let file = "listen = \"127.0.0.1:1\"\n[up]\nlisten = \"127.0.0.1:2\"";
        assert_eq!(listen("", "oprc up"), "127.0.0.1:8080");
        assert_eq!(listen(file, "oprc up"), "127.0.0.1:2");
        assert_eq!(listen(file, "oprc gateway"), "127.0.0.1:1");
        assert_eq!(listen(file, "oprc up --listen 127.0.0.1:3"), "127.0.0.1:3");
    }

    #[test]
    fn server_of_another_command_has_the_flags_of_the_settings_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("oprc.toml");
        fs::write(&file, "block-cache-mib = 7\nlisten = \"127.0.0.1:1\"").unwrap();
        let listen = "127.0.0.1:2".parse().unwrap();
        let args = up_args(listen, Path::new("project/.oprc"), Some(&file)).unwrap();
        assert_eq!(
            (args.gateway.listen, args.store.block_cache_mib),
            (listen, 7)
        );
        assert_eq!(args.store.data_dir, Path::new("project/.oprc"));
    }

    #[test]
    fn lists_numbers_and_switches_are_accepted() {
        let file =
            "[host]\njoin = [\"tcp/a:1\", \"tcp/b:2\"]\nblock-cache-mib = 7\n[rm]\npurge = true";
        let Oprc::Host(host) = parse_with(file, "oprc host").unwrap().command else {
            panic!()
        };
        assert_eq!(
            (host.mesh.links.join.len(), host.store.block_cache_mib),
            (2, 7)
        );
        let Oprc::Rm(rm) = parse_with(file, "oprc rm A").unwrap().command else {
            panic!()
        };
        assert!(rm.purge);
    }

    #[test]
    fn error_names_the_invalid_key() {
        for (file, part) in [
            ("lisen = \"x\"", "lisen"),
            ("[upp]\nlisten = \"x\"", "[upp]"),
            ("[up]\nserver = \"x\"", "up.server"),
            ("config = \"other.toml\"", "config"),
            ("listen = [\"a\", \"b\"]", "one value"),
            ("listen = 1979-05-27", "a text"),
        ] {
            let error = parse_with(file, "oprc up").unwrap_err();
            assert!(error.contains(part), "{file}: {error}");
        }
    }

    #[test]
    fn invalid_value_is_rejected_like_an_invalid_flag() {
        assert!(
            parse_with("[up]\nlisten = \"nowhere\"", "oprc up")
                .unwrap_err()
                .contains("nowhere")
        );
    }

    #[test]
    fn server_is_found_in_an_incomplete_line() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("oprc.toml");
        fs::write(&file, "server = \"http://file:1\"").unwrap();
        let server = |line: &str| {
            let args: Vec<_> = line.split(' ').map(OsString::from).collect();
            client_args(&args).map(|args| args.server.to_string())
        };
        let config = format!("oprc --config {}", file.display());
        assert_eq!(
            server(&format!("{config} get")).as_deref(),
            Some("http://file:1/")
        );
        assert_eq!(
            server(&format!("{config} get --server http://flag:1")).as_deref(),
            Some("http://flag:1/")
        );
        assert_eq!(
            server(&format!("{config} backup create dir")).as_deref(),
            Some("http://file:1/")
        );
        assert_eq!(server("oprc --config /absent get"), None);
        assert_eq!(server("oprc up"), None);
    }

    #[test]
    fn config_flag_is_found_at_any_position() {
        let found = |line: &str| {
            let args: Vec<_> = line.split(' ').map(OsString::from).collect();
            config_path(&Cli::command(), &args)
        };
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
