//! Runs the build command of a project. No process of a build outlives an interrupted command.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::{fs, io};

use oprc_host::without_assets;
use oprc_types::manifest::Manifest;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;

use super::cargo_output::newer_source;
use super::dev_session::DevSession;
use super::source_files::SourceFiles;
use crate::failure::{Failure, Result};
use crate::terminal::message;

/// The process group of a build. Dropping it kills the processes that still run: tools start
/// others, which a signal to the shell alone does not reach.
struct BuildProcesses(Option<Pid>);

impl Drop for BuildProcesses {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // fails if all processes have ended, which is the normal case
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Builds the components of the project in `dir`, except those that are newer than all source files
/// there.
///
/// # Errors
/// A build command fails.
pub(crate) async fn build_if_changed(dir: &Path, classes: &[Manifest]) -> Result<()> {
    for command in build_commands(classes.iter().filter(|class| !is_current(dir, class))) {
        run_build_command(command, dir, &[]).await?;
    }
    Ok(())
}

/// Runs the build commands of `classes` for a deployment. It always runs them, because only the
/// build tool knows all inputs, such as other packages of a workspace and environment variables.
///
/// The commands stay in the process group of this process, so Ctrl-C ends them too.
///
/// # Errors
/// A build command fails.
pub(crate) async fn build_for_deployment(dir: &Path, classes: &[Manifest]) -> Result<()> {
    for command in build_commands(classes.iter()) {
        let status = shell(command, dir).env_remove("OPRC_DEV").status().await;
        let hint = "nothing is deployed; --no-build deploys the files of an earlier build";
        check_status(status, hint)?;
    }
    Ok(())
}

/// Builds all components of the project in `dir`. `OPRC_DEV=1` tells the commands to prefer a quick
/// build, and with a `session` they can keep their builders running.
///
/// # Errors
/// A build command fails.
pub(crate) async fn build_for_dev(
    dir: &Path,
    classes: &[Manifest],
    session: Option<&DevSession>,
) -> Result<()> {
    let socket = session.map(DevSession::socket).unwrap_or_default();
    let env = [
        ("OPRC_DEV", OsStr::new("1")),
        ("OPRC_DEV_SESSION", socket.as_os_str()),
    ];
    for command in build_commands(classes.iter()) {
        message::print("building the project");
        run_build_command(command, dir, &env).await?;
    }
    Ok(())
}

/// The build commands of the classes in their order, each once.
fn build_commands<'a>(classes: impl Iterator<Item = &'a Manifest>) -> Vec<&'a str> {
    let mut seen = HashSet::new();
    let commands = classes.filter_map(|class| class.build.as_deref());
    commands.filter(|command| seen.insert(*command)).collect()
}

/// Whether a build with `OPRC_DEV=1` has traded the speed of calls for its own. It then ends the
/// component with the empty custom section `oprc:development`.
pub(crate) fn is_development_build(component: &[u8]) -> bool {
    without_assets(component).ends_with(b"\0\x11\x10oprc:development")
}

/// Whether the component was built after the last change, and not for development, and its assets
/// exist.
fn is_current(dir: &Path, manifest: &Manifest) -> bool {
    let Some(component) = &manifest.component else {
        return false;
    };
    if let Some(assets) = manifest.settings.assets()
        && !dir.join(&assets.folder).is_dir()
    {
        return false;
    }
    let built = fs::metadata(dir.join(component))
        .and_then(|metadata| metadata.modified())
        .ok();
    // the build tool decides if there are too many files to compare
    let changed = SourceFiles::read(dir)
        .ok()
        .and_then(|files| files.last_modified());
    built
        .zip(changed)
        .is_some_and(|(built, changed)| built > changed)
        && newer_source(&dir.join(component)).is_none()
        && fs::read(dir.join(component)).is_ok_and(|bytes| !is_development_build(&bytes))
}

/// Runs `command` in `dir` with a shell. Its output is printed on standard error.
///
/// # Errors
/// The command cannot be started, or it fails.
async fn run_build_command(command: &str, dir: &Path, env: &[(&str, &OsStr)]) -> Result<()> {
    let mut child = shell(command, dir)
        .envs(env.iter().copied())
        .process_group(0)
        .spawn()
        .map_err(cannot_run)?;
    let id = child.id().and_then(|id| i32::try_from(id).ok());
    let _processes = BuildProcesses(id.and_then(Pid::from_raw));
    let hint = "any deployed version keeps running; the next change of a file starts another build";
    check_status(child.wait().await, hint)
}

/// The shell for a build command. It stops at the first line that fails: otherwise a later line
/// would report success, and the output of an earlier build would be deployed.
fn shell(command: &str, dir: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell
        .args(["-e", "-c", command])
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .kill_on_drop(true);
    shell
}

fn check_status(status: io::Result<ExitStatus>, hint: &'static str) -> Result<()> {
    let status = status.map_err(cannot_run)?;
    if status.success() {
        return Ok(());
    }
    Err(Failure::Unsuccessful(
        format!("the build failed: {status}"),
        hint,
    ))
}

fn cannot_run(error: io::Error) -> Failure {
    Failure::operation("running the build command", error)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs::File;
    use std::time::{Duration, SystemTime};

    use super::*;

    #[tokio::test]
    async fn command_runs_in_the_directory_of_the_project() {
        let dir = tempfile::tempdir().unwrap();
        run_build_command("mkdir target\necho built > target/result", dir.path(), &[])
            .await
            .unwrap();
        assert_eq!(
            fs::read_to_string(dir.path().join("target/result")).unwrap(),
            "built\n"
        );
    }

    #[tokio::test]
    async fn failed_command_is_an_error_with_its_exit_code() {
        let result = run_build_command("exit 7", Path::new("."), &[]).await;
        assert!(
            matches!(&result, Err(Failure::Unsuccessful(why, _)) if why.ends_with("status: 7"))
        );
    }

    #[tokio::test]
    async fn component_is_built_only_after_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let manifest =
            "[class]\ncomponent = \"c.wasm\"\nbuild = \"cp source c.wasm; echo >> builds\"\n";
        fs::write(dir.path().join(".gitignore"), "builds\n").unwrap();
        let source = dir.path().join("source");
        fs::write(&source, "1").unwrap();
        let set_time = |file: &Path, time| {
            File::options()
                .append(true)
                .open(file)
                .unwrap()
                .set_modified(time)
                .unwrap();
        };
        set_time(&source, SystemTime::now() - Duration::from_mins(1));
        let manifest = Manifest::parse_all(manifest).unwrap();
        let builds = async || {
            build_if_changed(dir.path(), &manifest).await.unwrap();
            fs::read_to_string(dir.path().join("builds"))
                .unwrap()
                .lines()
                .count()
        };
        assert_eq!((builds().await, builds().await), (1, 1));
        set_time(&dir.path().join("c.wasm"), SystemTime::UNIX_EPOCH);
        assert_eq!((builds().await, builds().await), (2, 2));
        fs::write(dir.path().join("c.wasm"), b"\0\x11\x10oprc:development").unwrap();
        assert_eq!((builds().await, builds().await), (3, 3));
    }

    #[tokio::test]
    async fn cancelled_build_leaves_no_processes() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        // the shell writes a whole line at once
        let pid = async {
            loop {
                match fs::read_to_string(&file).unwrap_or_default().trim().parse() {
                    Ok(pid) => return Pid::from_raw(pid).unwrap(),
                    Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
                }
            }
        };
        let pid = tokio::select! {
            result = run_build_command("sleep 600 & echo $! > pid; wait", dir.path(), &[]) => panic!("{result:?}"),
            pid = pid => pid,
        };
        // a killed process is a zombie until its new parent has collected it
        let is_running = || {
            let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero()));
            status.is_ok_and(|status| !status.contains("State:\tZ"))
        };
        while is_running() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
