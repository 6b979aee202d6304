//! Reads files with secrets.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use oprc_text::TextReader;
use rustix::process::geteuid;

use crate::failure::{Failure, Result, cannot_read};

/// A secret file is not read beyond this size.
const BYTES_MAX: u64 = 4_096;

/// Reads a secret, without white space around it.
///
/// # Errors
/// The file cannot be read, or other users can access it.
pub(super) fn read(file: &Path) -> Result<String> {
    let failed = cannot_read(file.display());
    let opened = File::open(file).map_err(&failed)?;
    // the mode of the open file, because the path can be replaced in the meantime
    let metadata = opened.metadata().map_err(&failed)?;
    let mode = metadata.mode();
    if mode & forbidden_mode(metadata.uid(), geteuid().as_raw()) != 0 {
        return Err(Failure::Usage(format!(
            "{} has a secret, but other users can access it (mode {:03o}); run chmod 600",
            file.display(),
            mode & 0o777
        )));
    }
    let mut text = String::new();
    TextReader::new(opened)
        .take(BYTES_MAX)
        .read_to_string(&mut text)
        .map_err(&failed)?;
    Ok(text.trim().to_owned())
}

/// The access that a secret file must not give. If the file belongs to root and the server runs as
/// another user, the group may read it: Kubernetes and systemd hand secrets to a service in this
/// way.
fn forbidden_mode(owner: u32, user: u32) -> u32 {
    if owner == 0 && user != 0 {
        0o037
    } else {
        0o077
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_owner_may_have_access() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("secret");
        let with_mode = |mode: u32| {
            fs::write(&file, " secret\n").unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
            read(&file).map_err(|failure| failure.to_string())
        };
        for mode in [0o600, 0o400] {
            assert_eq!(with_mode(mode).as_deref(), Ok("secret"));
            fs::remove_file(&file).unwrap();
        }
        for mode in [0o640, 0o604, 0o620, 0o644] {
            let error = with_mode(mode).unwrap_err();
            assert!(
                error.contains("chmod 600") && error.contains("secret"),
                "{error}"
            );
        }
    }

    #[test]
    fn group_may_only_read_a_file_of_root() {
        let allows = |mode: u32, owner, user| mode & forbidden_mode(owner, user) == 0;
        assert!(allows(0o640, 0, 1000) && allows(0o440, 0, 1000));
        for mode in [0o660, 0o650, 0o644] {
            assert!(!allows(mode, 0, 1000), "{mode:o}");
        }
        assert!(!allows(0o640, 0, 0) && !allows(0o640, 1000, 1000));
    }
}
