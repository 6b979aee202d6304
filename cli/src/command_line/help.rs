//! What helps a user to find a command: headings in the help, tips in errors, completions and
//! manual pages.

use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, Command};

use crate::failure::{Failure, Result, cannot_create};
use crate::settings::tuning::{Tuning, variable_of};
use crate::terminal::output;

/// The headings in the help, each after the name of the first command below it.
const HEADINGS: [(&str, &str); 4] = [
    ("up", "Run a server"),
    ("new", "Develop a class"),
    ("invoke", "Use objects"),
    ("status", "Operate"),
];

/// `oprc man`.
#[derive(Debug, Args)]
pub(crate) struct ManArgs {
    /// Print the page of this command, such as `deploy` or `key create` [default: the page of oprc]
    #[arg(value_name = "COMMAND", conflicts_with = "dir")]
    pub(crate) command: Vec<String>,
    /// Write all pages to this existing directory, as oprc.1, oprc-deploy.1, oprc-key-create.1 and
    /// so on
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

/// The subcommands that are not hidden.
fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|it| !it.is_hide_set())
}

/// Lists the commands under [`HEADINGS`]. Clap itself has headings only for flags.
pub(super) fn with_headings(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for command in visible(&root) {
        let name = command.get_name();
        let heading = HEADINGS.iter().find(|(first, _)| *first == name);
        let about = command.get_about().cloned().unwrap_or_default();
        lines.extend(heading.map(|(_, text)| format!("\n{header}{text}:{header:#}")));
        lines.push(format!("  {literal}{name:9}{literal:#}{about}"));
    }
    lines.push(format!("\n{header}Options:{header:#}\n{{options}}"));
    root.help_template(lines.join("\n"))
}

/// Says where to find an unknown command that is in a group, or an unknown flag that is a key of
/// the settings file.
pub(super) fn with_tip(mut error: clap::Error, root: &Command) -> clap::Error {
    let mut tips = Vec::new();
    if let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && error.kind() == clap::error::ErrorKind::InvalidSubcommand
    {
        let groups = visible(root).filter(|group| group.find_subcommand(name).is_some());
        tips.extend(groups.map(|group| format!("use `oprc {group} {name}`").into()));
    }
    if let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg)
        && let Some(key) = flag.strip_prefix("--")
        && Tuning::keys().contains(&key)
    {
        let variable = variable_of(key);
        let tip = format!("set {key} in [tuning] of the settings file (--config), or {variable}");
        tips.push(tip.into());
    }
    if !tips.is_empty() {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Usage); // it repeats the suggested flag
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error
}

/// `oprc completions`.
pub(super) fn completions(root: &Command, shell: clap_complete::Shell) -> Result<()> {
    // The generators would offer hidden commands, too.
    let mut offered = Command::new("oprc")
        .disable_help_subcommand(true)
        .args(root.get_arguments())
        .subcommands(visible(root));
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut offered, "oprc", &mut script);
    output::raw(&script)
}

/// `oprc man`.
pub(super) fn manual(mut root: Command, args: &ManArgs) -> Result<()> {
    if let Some(dir) = &args.dir {
        return clap_mangen::generate_to(root, dir).map_err(cannot_create(dir.display()));
    }
    root.build();
    let Some(command) = args
        .command
        .iter()
        .try_fold(&root, Command::find_subcommand)
    else {
        let name = args.command.join(" ");
        return Err(Failure::Usage(format!("there is no command {name}")));
    };
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).render(&mut page)?;
    output::raw(&page)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::*;
    use crate::command_line::Cli;

    #[test]
    fn at_most_twenty_commands_stand_under_headings() {
        assert!(visible(&Cli::command()).count() <= 20);
        let help = with_headings(Cli::command().term_width(100))
            .render_help()
            .to_string();
        for (first, heading) in HEADINGS {
            assert!(
                help.contains(&format!("\n{heading}:\n  {first} ")),
                "{help}"
            );
        }
        assert!(!help.contains("test-server"), "{help}");
    }

    #[test]
    fn error_says_where_a_command_or_setting_is() {
        for (line, tip) in [
            ("oprc doctor", "`oprc cluster doctor`"),
            ("oprc verify", "`oprc backup verify`"),
            ("oprc class retry A/b", "`oprc work retry`"),
            ("oprc up --groups 2", "set groups in [tuning]"),
            ("oprc gateway --idle-timeout=2s", "OPRC_IDLE_TIMEOUT"),
            ("oprc classes", "'class'"),
        ] {
            let error = Cli::try_parse_from(line.split(' ')).unwrap_err();
            let text = with_tip(error, &Cli::command()).to_string();
            assert!(text.contains(tip), "{line}: {text}");
        }
    }
}
