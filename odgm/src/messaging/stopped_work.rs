//! Finds the paused workflows and the dead letters of a partition. The cost follows their number,
//! and not that of the classes, or of the workflows that wait.

use oprc_types::id::{ClassId, ClassName};
use oprc_types::limits::MIB;
use oprc_types::wire::JobKind;

use super::keys;
use super::keys::KeyParts as _;
use super::reads::Messages;
use crate::error::OdgmError;
use crate::records::JobRecord;
use crate::storage::{PageRange, RecordPage};

/// The records of one class after which a count ends.
const COUNTED_MAX: usize = 1_000;
/// The same for their size. The database reads the values too, and a dead letter can have 16 MiB.
const COUNTED_BYTES_MAX: usize = MIB;

/// A number of records, and whether there are more than were counted.
type Count = (u64, bool);

impl Messages<'_> {
    /// Like [`Self::jobs`], with the same positions, for the paused workflows.
    pub fn paused_workflows(
        self,
        class: ClassId,
        object: Option<&str>,
        range: PageRange<'_>,
    ) -> Result<RecordPage<JobRecord>, OdgmError> {
        let jobs = keys::jobs(class, JobKind::Workflow).text(object);
        let RecordPage { items: marks, more } =
            self.page::<()>(&keys::paused_workflow(&jobs), range)?;

        let mut items = Vec::new();
        for (position, ()) in marks {
            // The workflow may have ended since its mark was read.
            let job = self.get(&jobs.clone().raw(&position))?;
            items.extend(job.map(|job| (position, job)));
        }
        Ok(RecordPage { items, more })
    }

    /// Counts the paused workflows of each class that has some.
    pub fn count_paused_workflows(self) -> Result<Vec<(ClassId, Count)>, OdgmError> {
        let marks = self.stored_key(keys::PAUSED_WORKFLOW.0);
        let classes = self.0.db.newest().numbers_after(&marks)?;
        let count = |class| {
            let marks = keys::paused_workflow(&keys::jobs(class, JobKind::Workflow));
            Ok((class, self.count_records(&marks)?))
        };
        classes.into_iter().map(ClassId).map(count).collect()
    }

    /// Counts the dead letters of each class that has some.
    pub fn count_dead_letters(self) -> Result<Vec<(ClassName, Count)>, OdgmError> {
        let prefix_bytes = self.stored_key(keys::DEAD_LETTER.0).len();
        let mut letters = self.prefix(keys::DEAD_LETTER.0);
        let mut counts = Vec::new();
        while let Some((key, _)) = letters.next_record()? {
            let class = keys::receiver_class(&key[prefix_bytes..])
                .ok_or_else(|| OdgmError::corrupt("a dead letter", "its class"))?;
            let of_class = keys::DEAD_LETTER.text(class.as_str());
            counts.push((class, self.count_records(&of_class)?));

            // No log entry has this index, so the next key is that of another class.
            letters.seek(self.stored_key(&of_class.number(u64::MAX)));
        }
        Ok(counts)
    }

    fn count_records(self, prefix: &[u8]) -> Result<Count, OdgmError> {
        let records = self.prefix(prefix).uncached();
        let (found, more) = records.page(COUNTED_MAX, COUNTED_BYTES_MAX, |_, _| Ok(()))?;
        Ok((found.len() as u64, more))
    }
}
