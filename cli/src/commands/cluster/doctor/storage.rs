//! Checks a data directory and its disk.

use std::path::Path;

use indicatif::HumanBytes;
use oprc_odgm::{DataDirReport, FreeSpace, OdgmError};

use super::finding::Finding;
use crate::server::default_data_dir;

const DATA_DIR: &str = "data directory";
const DISK: &str = "disk";

/// `disk_reserve_bytes` is the configured reserve; `None` for the default.
pub(super) fn check(dir: &Path, disk_reserve_bytes: Option<u64>) -> Vec<Finding> {
    // the other remedies would make a host trust the directory, and contain the names of its files
    if let Err(failure) = default_data_dir::check_if_default(dir) {
        let remedy = "find out where the directory came from before you change its mode";
        return vec![Finding::error(DATA_DIR, failure.to_string()).remedy(remedy)];
    }
    let report = match DataDirReport::read(dir, disk_reserve_bytes) {
        Ok(report) => report,
        Err(error) => {
            let remedy = "name an existing directory with --data-dir, and run this command as the user that runs the host";
            return vec![Finding::error(DATA_DIR, error.to_string()).remedy(remedy)];
        }
    };
    let mut findings = vec![identity(dir, &report), access(dir, &report)];
    findings.extend(unfinished_files(&report));
    findings.extend(report.space.map(disk));
    findings
}

/// Which host the directory belongs to, and whether it can start.
fn identity(dir: &Path, report: &DataDirReport) -> Finding {
    let name = dir.display();
    let user = if report.is_in_use {
        "a process uses it"
    } else {
        "no process uses it"
    };
    let owner = match report.identity.as_ref().map(|it| (it.node, it.cluster)) {
        Ok((None, _)) => "no host yet, and".to_owned(),
        Ok((Some(node), None)) => format!("host {node}, which has no cluster yet;"),
        Ok((Some(node), Some(cluster))) => format!("host {node} of cluster {cluster:016x};"),
        Err(error) => {
            return Finding::error(DATA_DIR, error.to_string()).remedy(recovery(dir, error));
        }
    };
    Finding::ok(DATA_DIR, format!("{name} belongs to {owner} {user}"))
}

/// How to continue if no host can start with the directory.
fn recovery(dir: &Path, error: &OdgmError) -> String {
    let dir = dir.display();
    match error {
        OdgmError::Format { .. } => "start the release of oprc that has written it".to_owned(),
        OdgmError::InterruptedRestore { .. } => {
            format!("rm -r {dir}, then oprc backup restore BACKUPS --data-dir {dir}")
        }
        OdgmError::Io { .. } => "run this command as the user that runs the host".to_owned(),
        _ => format!(
            "mv {dir} {dir}.old. If most hosts of the cluster run, start this host: it joins as a new one. Otherwise: \
             oprc backup restore BACKUPS --data-dir {dir}"
        ),
    }
}

fn access(dir: &Path, report: &DataDirReport) -> Finding {
    let name = dir.display();
    let owner = report.owner;
    if !report.is_private() {
        let detail = format!("other users can access it (mode {:03o})", report.mode);
        return Finding::warning(DATA_DIR, detail).remedy(format!("chmod 700 {name}"));
    }
    if let Some(file) = &report.foreign_file {
        let detail = format!(
            "{} does not belong to user {owner}, who owns the directory; the host may be unable to write it",
            file.display()
        );
        return Finding::warning(DATA_DIR, detail).remedy(format!("chown -R {owner} {name}"));
    }
    Finding::ok(
        DATA_DIR,
        format!("only its owner can access it, user {owner}"),
    )
}

fn unfinished_files(report: &DataDirReport) -> Option<Finding> {
    let names: Vec<_> = report
        .unfinished_files
        .iter()
        .map(|file| file.display().to_string())
        .collect();
    let detail = "an interrupted write has left files, which no host reads";
    let finding = Finding::warning(DATA_DIR, detail).remedy(format!("rm {}", names.join(" ")));
    (!names.is_empty()).then_some(finding)
}

fn disk(space: FreeSpace) -> Finding {
    let detail = format!(
        "{} are free; below {}, a host accepts only reads and deletions",
        HumanBytes(space.free_bytes),
        HumanBytes(space.reserve_bytes)
    );
    let remedy = "check whether another program has taken the space. Otherwise enlarge the disk, or delete what is not needed: oprc rm CLASS/ID, or oprc rm CLASS --purge";
    match (space.is_short(), space.is_low()) {
        (true, _) => Finding::error(DISK, detail).remedy(remedy),
        (false, true) => Finding::warning(DISK, detail).remedy(remedy),
        (false, false) => Finding::ok(DISK, detail),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::commands::cluster::doctor::finding::Severity;

    #[test]
    fn severity_depends_on_the_free_space() {
        let severity = |free_bytes| {
            disk(FreeSpace {
                free_bytes,
                reserve_bytes: 100,
            })
            .severity
        };
        assert_eq!(
            [99, 100, 199].map(severity),
            [Severity::Error, Severity::Warning, Severity::Warning]
        );
        assert_eq!(severity(200), Severity::Ok);
    }

    #[test]
    fn findings_name_the_command_that_helps() {
        let temp = tempfile::tempdir().unwrap();
        fs::set_permissions(temp.path(), Permissions::from_mode(0o700)).unwrap();
        let text = || {
            check(temp.path(), Some(0))
                .iter()
                .map(Finding::text)
                .collect::<Vec<_>>()
                .join("\n")
        };
        let fine = text();
        assert!(
            fine.contains("belongs to no host yet") && !fine.contains("to solve this"),
            "{fine}"
        );
        fs::set_permissions(temp.path(), Permissions::from_mode(0o755)).unwrap();
        fs::write(temp.path().join("cluster.new"), "").unwrap();
        fs::write(temp.path().join("restoring"), "").unwrap();
        let problems = text();
        for part in [
            "mode 755",
            "chmod 700 ",
            "cluster.new",
            "oprc backup restore",
        ] {
            assert!(problems.contains(part), "{part}: {problems}");
        }
        let absent = check(&temp.path().join("absent"), None);
        assert!(
            absent.len() == 1 && absent[0].severity == Severity::Error,
            "{absent:?}"
        );
    }
}
