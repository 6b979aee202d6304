//! The durable record of an unfinished run, in two files that are named after its command.
//!
//! `NAME.json` has the [`Progress`], and is replaced atomically. `NAME.failures` has one problem
//! document on each line, so that any number of failures needs no memory. Only the lines that the
//! progress refers to count. A process that runs the command locks this second file.

use std::collections::BTreeMap;
use std::env;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{
    self, BufRead as _, BufReader, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _,
};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use oprc_types::id::Digest;
use serde::{Deserialize, Serialize};

use crate::failure::{Failure, Result, cannot_create, cannot_read};
use crate::problem::Problem;

/// How far a run is.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The random id of the run.
    pub(super) run: String,
    /// The name of the caller that has sent the calls of `batch`.
    caller: String,
    /// The id of the last object that the walk has added to `batch`.
    pub(super) walked_to: String,
    pub(super) is_walked: bool,
    /// The objects that are being called. Each has an idempotency key from the moment before its
    /// call is sent until the call is known not to have run.
    pub(super) batch: BTreeMap<String, Option<String>>,
    /// The bytes with the failures of the previous pass that are not yet retried.
    earlier_failures: Range<u64>,
    /// The end of the failures of this pass, which follow `earlier_failures`.
    failures_end: u64,
    pub(super) counts: Counts,
}

/// The objects of a run by their result.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) called: u64,
    /// Objects that were deleted, or no longer matched, when their call was due.
    pub(super) skipped: u64,
    /// Calls that have failed without any effect.
    pub(super) failed: u64,
    /// Calls that may have taken effect, wholly or in part.
    pub(super) unknown: u64,
}

impl Counts {
    fn of(&mut self, failure: &Problem) -> &mut u64 {
        if is_unknown(failure) {
            &mut self.unknown
        } else {
            &mut self.failed
        }
    }
}

/// Whether a recorded call may have taken effect, so that it must not be sent again.
pub(super) fn is_unknown(failure: &Problem) -> bool {
    failure.member("outcome") == "unknown"
}

/// The locked record of a command.
pub(super) struct Record {
    pub(super) progress: Progress,
    path: PathBuf,
    failures: File,
    /// The lines of the failures since the last [`Self::save`].
    unsaved_failures: String,
}

impl Record {
    /// Locks and reads the record of a command. A new record is stored only by [`Self::save`].
    ///
    /// # Errors
    /// Another process runs the command, or the files cannot be used.
    pub(super) fn open(command: &Digest) -> Result<Self> {
        let dir = directory()?;
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        created.map_err(cannot_create(dir.display()))?;
        let path = dir.join(format!("{command}.json"));
        let failures = lock(&failures_path(&path))?;
        let progress = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Progress {
                run: format!("{:016x}", rand::random::<u64>()),
                ..Progress::default()
            }),
            read => read.and_then(|json| Ok(serde_json::from_slice(&json)?)),
        };
        Ok(Self {
            progress: progress.map_err(cannot_read(path.display()))?,
            path,
            failures,
            unsaved_failures: String::new(),
        })
    }

    /// Whether an earlier command has begun the run.
    pub(super) fn is_stored(&self) -> bool {
        self.path.exists()
    }

    /// Sets the caller of the next calls.
    ///
    /// # Errors
    /// Another caller has calls in doubt. The keys of two callers are independent, so these calls
    /// would run again.
    pub(super) fn continue_as(&mut self, caller: String) -> Result<()> {
        let progress = &mut self.progress;
        if progress.caller != caller && progress.batch.values().any(Option::is_some) {
            return Err(Failure::Unsuccessful(
                format!(
                    "the caller {:?} has begun this run, and only it can find the outcomes of its last calls",
                    progress.caller
                ),
                "repeat the command with the key of that caller, or discard the run with --forget",
            ));
        }
        progress.caller = caller;
        Ok(())
    }

    /// Counts a failure, and keeps it for the next pass.
    pub(super) fn add_failure(&mut self, failure: &Problem) {
        *self.progress.counts.of(failure) += 1;
        self.unsaved_failures += &failure.document().to_string();
        self.unsaved_failures.push('\n');
    }

    /// Removes up to `count` failures of the previous pass, and returns them.
    pub(super) fn take_earlier_failures(&mut self, count: usize) -> Result<Vec<Problem>> {
        let lines = self.read_failures(&self.progress.earlier_failures)?;
        let failures = lines.take(count).collect::<Result<Vec<_>>>()?;
        for (failure, bytes) in &failures {
            self.progress.earlier_failures.start += bytes;
            let number = self.progress.counts.of(failure);
            *number = number.saturating_sub(1);
        }
        Ok(failures.into_iter().map(|(failure, _)| failure).collect())
    }

    /// Passes the saved failures of this pass to `receive`.
    pub(super) fn for_each_failure(&self, receive: impl Fn(&Problem)) -> Result<()> {
        let progress = &self.progress;
        for line in self.read_failures(&(progress.earlier_failures.end..progress.failures_end))? {
            receive(&line?.0);
        }
        Ok(())
    }

    /// Ends a pass, so that the next command retries its failures.
    pub(super) fn end_pass(&mut self) -> Result<()> {
        let progress = &mut self.progress;
        progress.earlier_failures.end = progress.failures_end + self.unsaved_failures.len() as u64;
        self.save()
    }

    /// Stores the progress and the failures durably.
    pub(super) fn save(&mut self) -> Result<()> {
        self.write().map_err(cannot_create(self.path.display()))
    }

    fn write(&mut self) -> io::Result<()> {
        if !self.unsaved_failures.is_empty() {
            let lines = self.unsaved_failures.as_bytes();
            (self.failures).write_all_at(lines, self.progress.failures_end)?;
            self.failures.sync_data()?;
            self.progress.failures_end += lines.len() as u64;
            self.unsaved_failures.clear();
        }
        let new_path = self.path.with_extension("new");
        let mut new = File::create(&new_path)?;
        new.write_all(&serde_json::to_vec(&self.progress)?)?;
        new.sync_data()?;
        fs::rename(new_path, &self.path)?;
        File::open(self.path.parent().ok_or(ErrorKind::InvalidInput)?)?.sync_all()
    }

    /// Deletes the record. Returns whether it was stored.
    pub(super) fn remove(&self) -> Result<bool> {
        match fs::remove_file(&self.path) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => {
                let operation = format!("cannot remove {}", self.path.display());
                Err(Failure::operation(operation, error))
            }
        }
    }

    /// Reads the failures in a range of bytes, each with the length of its line.
    fn read_failures(
        &self,
        range: &Range<u64>,
    ) -> Result<impl Iterator<Item = Result<(Problem, u64)>> + use<>> {
        let path = failures_path(&self.path);
        let open = || -> io::Result<File> {
            let mut file = File::open(&path)?;
            if file.metadata()?.len() < range.end {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            file.seek(SeekFrom::Start(range.start))?;
            Ok(file)
        };
        let file = open().map_err(cannot_read(path.display()))?;
        let lines = BufReader::new(file.take(range.end.saturating_sub(range.start))).lines();
        let parse = |line: String| -> io::Result<(Problem, u64)> {
            let mut failure = Problem::parse(line.as_bytes()).ok_or(ErrorKind::InvalidData)?;
            failure.object = Some(failure.member("object").to_owned());
            Ok((failure, line.len() as u64 + 1))
        };
        Ok(lines.map(move |line| line.and_then(parse).map_err(cannot_read(path.display()))))
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        if !self.is_stored() {
            // No progress refers to the file, so it does no harm if it stays.
            let _ = fs::remove_file(failures_path(&self.path));
        }
    }
}

fn failures_path(path: &Path) -> PathBuf {
    path.with_extension("failures")
}

/// The directory of all records. It does not depend on the working directory, so a command
/// continues its run from anywhere.
fn directory() -> Result<PathBuf> {
    let dir = |name| (env::var_os(name).map(PathBuf::from)).filter(|dir| dir.is_absolute());
    let state = dir("XDG_STATE_HOME").or_else(|| Some(dir("HOME")?.join(".local/state")));
    let missing = "the command needs a directory for its progress; set XDG_STATE_HOME or HOME";
    Ok(state
        .ok_or_else(|| Failure::usage(missing))?
        .join("oprc/each"))
}

/// Opens or creates a file, and locks it until it is closed.
fn lock(path: &Path) -> Result<File> {
    let failed = cannot_create(path.display());
    let mut options = File::options();
    let opened = options.write(true).create(true).truncate(false).open(path);
    let file = opened.map_err(&failed)?;
    match file.try_lock() {
        // A process that has just completed the run has deleted the file.
        Ok(()) if file.metadata().map_err(&failed)?.nlink() > 0 => Ok(file),
        Ok(()) | Err(TryLockError::WouldBlock) => Err(Failure::Unsuccessful(
            "another process is running the same command".to_owned(),
            "wait until it has ended",
        )),
        Err(TryLockError::Error(error)) => Err(failed(error)),
    }
}
