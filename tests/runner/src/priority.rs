//! The priorities with which the runner starts programs.

use std::ffi::OsStr;
use std::process::Command;

/// What a program and its children get of a processor that others want too.
#[derive(Clone, Copy)]
pub(crate) enum Priority {
    Normal,
    /// A tenth.
    Low,
    /// A seventieth.
    Lowest,
    /// Next to nothing, and any other program interrupts it at once.
    Idle,
}

impl Priority {
    pub(crate) fn command(self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nice");
        match self {
            Self::Normal => command.arg("-n0"),
            Self::Low => command.arg("-n10"),
            Self::Lowest => command.arg("-n19"),
            Self::Idle => command.args(["-n19", "chrt", "--idle", "0"]),
        };
        command.arg(program);
        command
    }
}
