//! Finds the program of this process, which a host starts again to compile components, and after a
//! storage fault.

use std::env;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf, absolute};
use std::process::Command;

use oprc_host::CompilerProgram;
use oprc_system::linux::running_program;

use crate::failure::Failure;

/// Returns the program that compiles components.
pub(super) fn program() -> CompilerProgram {
    CompilerProgram::ChildProcess {
        program: running_program().unwrap_or_else(program_file),
        args: Vec::new(),
    }
}

/// Runs the program anew in this process, with the same arguments. Returns only if that fails.
pub(crate) fn restart() -> Failure {
    // The process is named after the file. On Linux, the path does not exist if another version has
    // replaced the file.
    let file = Some(program_file()).filter(|file| file.exists());
    let mut args = env::args_os();
    let error = Command::new(file.or_else(running_program).unwrap_or_else(program_file))
        .arg0(args.next().unwrap_or_default())
        .args(args)
        .exec();
    Failure::operation("starting the host again", error)
}

/// The file of this process's program, for systems without `/proc`. If it is not found,
/// compilations fail with its name.
fn program_file() -> PathBuf {
    let started_as = || {
        let name = env::args_os().next().unwrap_or_else(|| "oprc".into());
        find(Path::new(&name), env::var_os("PATH").as_deref())
    };
    env::current_exe().unwrap_or_else(|_| started_as())
}

/// Finds a program as a shell does: a name without a folder in `search_path`, and any other in the
/// working directory.
fn find(name: &Path, search_path: Option<&OsStr>) -> PathBuf {
    let in_search_path = || {
        let folders = search_path.map(env::split_paths).into_iter().flatten();
        folders
            .map(|folder| folder.join(name))
            .find(|file| file.is_file())
    };
    let found = if name.components().count() == 1 {
        in_search_path()
    } else {
        absolute(name).ok()
    };
    found.unwrap_or_else(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn program_is_found_as_a_shell_finds_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("oprc");
        std::fs::write(&file, "").unwrap();
        let search_path = env::join_paths([Path::new("/no/such/folder"), folder.path()]).unwrap();
        let found = |name: &str| find(Path::new(name), Some(&search_path));
        assert_eq!(found("oprc"), file);
        assert_eq!(found("absent"), Path::new("absent"));
        assert_eq!(found("/opt/oprc"), Path::new("/opt/oprc"));
        assert_eq!(
            found("target/oprc"),
            env::current_dir().unwrap().join("target/oprc")
        );
        assert_eq!(find(Path::new("oprc"), None), Path::new("oprc"));
    }
}
