//! Runs client commands on a terminal of their own, as a user does.

use std::path::Path;
use std::process::Stdio;

use crate::binary::oprc;
use crate::process::{spawn, tied};
use crate::requirements::require_program;

/// Runs `oprc` with `args` in `dir`, and returns what appears on the terminal, without colors of
/// `oprc` itself. The terminal has 200 columns, unless `env` sets `TEST_COLUMNS`.
///
/// # Panics
/// If the command cannot be started, or `script` is missing, which makes the terminal.
pub async fn in_terminal(args: &[&str], dir: &Path, env: &[(&str, &str)]) -> String {
    require_program("script", &["--version"]);
    let quoted = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
    let program = oprc()
        .to_str()
        .expect("the path of the binary is UTF-8")
        .to_owned();
    let words: Vec<_> = std::iter::once(program.as_str())
        .chain(args.iter().copied())
        .map(quoted)
        .collect();
    let mut command = tied("script");
    let line = format!("stty columns ${{TEST_COLUMNS:-200}}; {}", words.join(" "));
    command
        .args(["--quiet", "--command", &line, "/dev/null"])
        .current_dir(dir);
    command
        .envs(env.iter().copied())
        .env("NO_COLOR", "1")
        .env("SHELL", "/bin/sh");
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let child = spawn(command).expect("script starts");
    let output = tokio::task::spawn_blocking(move || child.wait_with_output());
    let output = output
        .await
        .expect("the task ends")
        .expect("the command ends");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
