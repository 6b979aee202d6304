//! A group's tasks and workflows in the state database.

use oprc_types::wire::JobKind;

use super::apply::{JobAddress, JobRecord, JournalEntry, MessageStore as _, message_keys};
use crate::error::OdgmError;
use crate::storage::call_pages::{PageRange, RecordPage};
use crate::storage::group_state::{GroupState, decode};

impl GroupState {
    pub(crate) fn job(&self, job: JobAddress<'_>) -> Result<Option<JobRecord>, OdgmError> {
        self.message_record(&message_keys::job(job), "a job")
    }

    pub(crate) fn jobs(
        &self,
        class: u64,
        kind: JobKind,
        object: Option<&str>,
        range: PageRange<'_>,
    ) -> Result<RecordPage<JobRecord>, OdgmError> {
        let prefix = message_keys::jobs_prefix(class, kind, object);
        let prefix = self.space().message_record(&prefix);
        self.record_page(&prefix, range, |value| decode(value, "a job"))
    }

    pub(crate) fn journal(&self, workflow: &str) -> Result<Vec<JournalEntry>, OdgmError> {
        let prefix = message_keys::journal_prefix(workflow);
        let entries = self.scan(&prefix, &prefix, usize::MAX)?.into_iter();
        entries
            .map(|(_, entry)| decode(&entry, "a journal"))
            .collect()
    }
}
