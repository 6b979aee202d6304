//! Checks a commit against the disk's reserve and the quotas of teams before it is proposed.

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::MIB;

use super::handle::Partition;
use crate::commit::Commit;
use crate::storage::commit_growth::{Growth, growth, omit_details};
use crate::storage::records::CommitRecord;

/// Size of a commit in the log. The limits of a turn keep it far below this. If one of them has a gap, the log still gets no
/// entry that followers refuse.
const COMMIT_BYTES_MAX: usize = 192 * MIB;

impl Partition {
    /// Checks that there is space for the commits of a part. Otherwise removes what the first one can do without, and checks again.
    ///
    /// # Errors
    /// `disk-full`. The database cannot be read.
    pub(super) fn fit_into_space(&self, commits: &mut [CommitRecord]) -> Result<(), Problem> {
        match self.check_growth(commits) {
            Err(problem) if problem.kind() == Code::DiskFull && omit_details(&mut commits[0]) => {
                self.check_growth(commits)
            }
            checked => checked,
        }
    }

    fn check_growth(&self, commits: &[CommitRecord]) -> Result<(), Problem> {
        let db = self.state().db();
        let largest = commits.iter().filter_map(growth).max();
        match largest {
            None => {}
            Some(Growth::Deletion) if db.disk.has_room_for_replication() => {}
            Some(Growth::Deletion | Growth::Cleanup | Growth::Data) => self.check_space()?,
        }
        // A message that is settled without a turn has no class in its commit.
        if let Some(settle) = commits[0].settle.as_ref().filter(|_| commits[0].class == 0)
            && let Some(largest) = largest
            && let Some(ready) = self.state().ready_entries(settle.key, 1)?.pop()
        {
            self.check_quotas(|quotas| quotas.check_receiver(ready.class.as_str(), None, largest))?;
        }
        self.check_quotas(|quotas| quotas.check_commits(commits))
    }

    /// Checks that the receivers of a commit's messages may store them. A transaction needs this before it prepares the commit,
    /// because [`Self::submit_prepared`] checks nothing.
    ///
    /// # Errors
    /// `disk-full`
    pub fn check_receiver_quotas(&self, commit: &Commit) -> Result<(), Problem> {
        let sends = commit.messages.sends.iter();
        let receivers = sends.map(|sent| sent.message.class.as_str());
        self.check_quotas(|quotas| quotas.check_sends(commit.class, receivers, Growth::Data))
    }

    /// Checks that the class with the name `receiver` may store a message of the class with the number `sender`.
    ///
    /// # Errors
    /// `disk-full`
    pub fn check_receiver_quota(&self, sender: u64, receiver: &str) -> Result<(), Problem> {
        self.check_quotas(|quotas| quotas.check_sends(sender, [receiver], Growth::Data))
    }

    /// Returns the size of a commit in the log, with the `other_bytes` of those that take effect together with it.
    ///
    /// # Errors
    /// `write-limit` above [`COMMIT_BYTES_MAX`].
    pub(super) fn checked_bytes(
        commit: &CommitRecord,
        other_bytes: usize,
    ) -> Result<usize, Problem> {
        let bytes = commit.bytes() + other_bytes;
        if bytes <= COMMIT_BYTES_MAX {
            return Ok(bytes);
        }
        let detail = format!(
            "the commit of object {:?} has {bytes} bytes; {COMMIT_BYTES_MAX} are allowed",
            commit.object
        );
        Err(Problem::new(Code::WriteLimit, detail).with_execution(Execution::NotRun))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use oprc_types::wire::FieldWrite;

    use super::*;

    #[test]
    fn oversized_commit_is_rejected() {
        let value = Bytes::from(vec![0; 2 * MIB]);
        let write = |bytes| FieldWrite {
            key: "k".into(),
            value: Some(value.slice(..bytes)),
        };
        let with_last = |bytes| CommitRecord {
            writes: [
                vec![write(MIB); COMMIT_BYTES_MAX / MIB - 1],
                vec![write(bytes)],
            ]
            .concat(),
            ..CommitRecord::default()
        };
        let free = MIB + COMMIT_BYTES_MAX - with_last(MIB).bytes();
        assert_eq!(
            Partition::checked_bytes(&with_last(free), 0),
            Ok(COMMIT_BYTES_MAX)
        );
        assert!(Partition::checked_bytes(&with_last(free), 1).is_err());
        let problem = Partition::checked_bytes(&with_last(free + 1), 0).unwrap_err();
        assert_eq!(problem.kind(), Code::WriteLimit);
    }
}
