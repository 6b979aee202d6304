//! Counts the stored outcomes of a partition while one entry is applied, and selects those to delete.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use oprc_types::wire::Tag;
use prost::Message as _;

use super::bounds::{has_room_for, is_half_full};
use super::result_place::{ResultPlace, bytes_apart, without_result};
use super::stored_outcomes::{Expiry, RetainedOutcomes, SeparateResult};
use crate::commit::CommitOutcome;
use crate::error::OdgmError;
use crate::state_machine::holds::{HoldChange, PlannedOutcome};
use crate::state_machine::state_write::StateWrite;
use crate::storage::records::{
    ClassShare, ClassUsageRecord, CommitBatch, CommitRecord, ExpiryRecord, OutcomeSpace,
    RetentionRecord, SpaceUsage,
};

/// An entry deletes up to this many outcomes, plus two for each of its commits.
const DELETED_BASE: usize = 8;
/// The same while ids use half of their space, so that expired ones do not keep others out.
const DELETED_MAX: usize = 1_024;
/// Approximate size of the keys of an outcome and of its expiry, without texts.
const ID_OVERHEAD_BYTES: usize = 96;

/// What an id or a result counts for.
#[derive(Clone, Copy)]
struct Account {
    share: ClassShare,
    /// 0 for none.
    team: u64,
    /// See [`ExpiryRecord::is_id_excess`].
    is_excess: bool,
}

/// The stored outcomes of a partition while one entry is applied.
pub(in crate::state_machine) struct OutcomeRetention<'s, S> {
    pub(super) stored: &'s S,
    before: RetentionRecord,
    pub(super) now: RetentionRecord,
    /// What the classes use whose outcomes the entry has read or changed.
    classes: BTreeMap<ClassShare, ClassUsageRecord>,
    deleted: Vec<Expiry>,
    /// The numbers of `deleted`. Their results are still in the committed state.
    pub(super) deleted_numbers: BTreeSet<u64>,
    pub(super) dropped: Vec<StateWrite<'static>>,
    /// Size of the results that the entry has read to make room.
    pub(super) read_bytes: u64,
    /// The shares in which the committed state has no further result.
    pub(super) exhausted: BTreeSet<ClassShare>,
}

impl<'s, S: RetainedOutcomes> OutcomeRetention<'s, S> {
    /// Moves the partition's clock to that of the entry's leader, and deletes expired outcomes.
    pub(in crate::state_machine) fn new(
        stored: &'s S,
        batch: &CommitBatch,
    ) -> Result<Self, OdgmError> {
        let before = stored.retention()?;
        let now = RetentionRecord {
            now_ms: batch.now_ms.max(before.now_ms),
            ..before
        };
        let mut retention = Self {
            stored,
            before,
            now,
            classes: BTreeMap::new(),
            deleted: Vec::new(),
            deleted_numbers: BTreeSet::new(),
            dropped: Vec::new(),
            read_bytes: 0,
            exhausted: BTreeSet::new(),
        };
        if now.now_ms >= stored.earliest_expiry_ms() {
            retention.delete_expired(batch.commits.len())?;
        }
        Ok(retention)
    }

    /// Whether there is room for the outcome of a commit, if it has one. The last commit of a turn that holds its
    /// object always has: the turn has called others, so it must be finished. Its first commit needs the room.
    /// The check may drop old results, also if the commit then has no effect.
    pub(in crate::state_machine) fn has_room(
        &mut self,
        commit: &CommitRecord,
    ) -> Result<bool, OdgmError> {
        if let Some(HoldChange::Begin(begin)) = &commit.hold
            && let Some(planned) = begin.outcome
        {
            return self.has_room_to_hold(commit, planned);
        }
        let is_bounded = commit.hold.is_none();
        let Some(outcome) = commit.outcome.as_ref().filter(|_| is_bounded) else {
            return Ok(true);
        };
        let share = ClassShare {
            class: commit.class,
            space: OutcomeSpace::of_id(outcome.retention_ms),
        };
        let result_bytes = bytes_apart(outcome);
        let id = match result_bytes {
            Some(_) => id_usage(commit, &without_result(outcome)),
            None => id_usage(commit, outcome),
        };
        if !self.fits(id, share, commit.team)? {
            return Ok(false);
        }
        match result_bytes.filter(|_| outcome.is_nested) {
            Some(bytes) => self.make_room(bytes, result_share(commit, outcome), commit.team),
            None => Ok(true),
        }
    }

    /// Whether the class of a turn that begins a hold, and its team, have room for another id and a nested result.
    fn has_room_to_hold(
        &mut self,
        commit: &CommitRecord,
        planned: PlannedOutcome,
    ) -> Result<bool, OdgmError> {
        let class = commit.class;
        let share = |space| ClassShare { class, space };
        let ids = share(OutcomeSpace::of_id(planned.retention_ms));
        if !self.fits(
            id_usage(commit, &CommitOutcome::default()),
            ids,
            commit.team,
        )? {
            return Ok(false);
        }
        let results = share(OutcomeSpace::NestedResults);
        Ok(!planned.is_nested || self.make_room(1, results, commit.team)?)
    }

    /// Stores the outcome of a commit that takes effect, if it has one. `tag` is the object's version after
    /// the commit, and `number` is unique.
    pub(in crate::state_machine) fn store<'a>(
        &mut self,
        commit: &'a CommitRecord,
        tag: Option<Tag>,
        number: u64,
    ) -> Result<Option<StateWrite<'a>>, OdgmError> {
        let Some(outcome) = &commit.outcome else {
            return Ok(None);
        };
        let CommitRecord {
            class,
            object,
            invocation,
            ..
        } = commit;
        let mut record = ExpiryRecord {
            class: *class,
            object: object.clone(),
            invocation: invocation.clone(),
            team: commit.team,
            ..ExpiryRecord::default()
        };
        let place = self.store_result(commit, outcome, &mut record)?;
        let id = match place {
            ResultPlace::WithOutcome => id_usage(commit, outcome),
            ResultPlace::Apart | ResultPlace::Dropped => id_usage(commit, &without_result(outcome)),
        };
        let space = OutcomeSpace::of_id(outcome.retention_ms);
        record.id_space = space as u32;
        record.bytes = id.bytes;
        let share = ClassShare {
            class: *class,
            space,
        };
        record.is_id_excess = commit.hold.is_some() && !self.fits(id, share, commit.team)?;
        self.add(id, Account::of_id(&record, share))?;
        let at_ms = self.now.now_ms.saturating_add(outcome.retention_ms);
        let expiry = Expiry {
            at_ms,
            number,
            record,
        };
        let class = *class;
        Ok(Some(StateWrite::StoreOutcome {
            class,
            object,
            invocation,
            outcome,
            place,
            tag,
            stored_ms: self.now.now_ms,
            expiry,
        }))
    }

    /// Returns what the entry changes in addition to the outcomes that it stores.
    pub(in crate::state_machine) fn finish(self) -> Vec<StateWrite<'static>> {
        let mut writes = self.dropped;
        writes.extend(self.deleted.into_iter().map(StateWrite::DeleteOutcome));
        writes.extend(
            self.classes
                .into_iter()
                .map(|(share, record)| StateWrite::SetClassUsage { share, record }),
        );
        writes.extend((self.now != self.before).then_some(StateWrite::SetRetention(self.now)));
        writes
    }

    /// Decides where the result of an outcome is stored, and drops others to make room for it.
    fn store_result(
        &mut self,
        commit: &CommitRecord,
        outcome: &CommitOutcome,
        record: &mut ExpiryRecord,
    ) -> Result<ResultPlace, OdgmError> {
        let Some(bytes) = bytes_apart(outcome) else {
            return Ok(ResultPlace::WithOutcome);
        };
        let share = result_share(commit, outcome);
        if !self.make_room(bytes, share, commit.team)? {
            if !outcome.is_nested {
                return Ok(ResultPlace::Dropped);
            }
            // It ends a hold (see `has_room`).
            record.is_result_excess = true;
        }
        record.result_space = share.space as u32;
        record.result_bytes = bytes;
        self.add(
            SpaceUsage { count: 1, bytes },
            Account::of_result(record, share),
        )?;
        Ok(ResultPlace::Apart)
    }

    pub(super) fn drop_result(
        &mut self,
        result: SeparateResult,
        share: ClassShare,
    ) -> Result<(), OdgmError> {
        let number = result.number;
        let account = Account {
            share,
            team: result.team,
            is_excess: result.is_excess,
        };
        self.remove(only_bytes(result.bytes), account)?;
        self.class(share)?.dropped_through = number;
        self.dropped.push(StateWrite::DropResult { share, number });
        Ok(())
    }

    /// Deletes outcomes that have expired.
    fn delete_expired(&mut self, commits: usize) -> Result<(), OdgmError> {
        let bounds = self.stored.bounds();
        let is_nearly_full = [OutcomeSpace::ShortIds, OutcomeSpace::LongIds]
            .iter()
            .any(|space| is_half_full(self.now.spaces.of(*space), bounds.of(*space)));
        let limit = if is_nearly_full { DELETED_MAX } else { 0 }.max(2 * commits + DELETED_BASE);
        for expiry in self.stored.expiring(limit)? {
            if expiry.at_ms > self.now.now_ms {
                break;
            }
            self.delete(expiry)?;
        }
        Ok(())
    }

    fn delete(&mut self, expiry: Expiry) -> Result<(), OdgmError> {
        let Expiry { number, record, .. } = &expiry;
        if let Some(share) = record.id_share() {
            let id = SpaceUsage {
                count: 1,
                bytes: record.bytes,
            };
            self.remove(id, Account::of_id(record, share))?;
        }
        if let Some(share) = record.result_share() {
            let is_dropped = *number <= self.class(share)?.dropped_through;
            let bytes = if is_dropped { 0 } else { record.result_bytes };
            self.remove(
                SpaceUsage { count: 1, bytes },
                Account::of_result(record, share),
            )?;
        }
        self.deleted_numbers.insert(*number);
        self.deleted.push(expiry);
        Ok(())
    }

    /// Whether a class and its team stay within their shares with `new`.
    fn fits(&mut self, new: SpaceUsage, share: ClassShare, team: u64) -> Result<bool, OdgmError> {
        let total = *self.now.spaces.of(share.space);
        let max = *self.stored.bounds().of(share.space);
        for share in share.with_team(team) {
            if !has_room_for(new, self.class(share)?.usage, total, &max) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn add(&mut self, new: SpaceUsage, account: Account) -> Result<(), OdgmError> {
        self.change(account, |usage| usage.plus(new))
    }

    fn remove(&mut self, old: SpaceUsage, account: Account) -> Result<(), OdgmError> {
        self.change(account, |usage| usage.minus(old))
    }

    fn change(
        &mut self,
        account: Account,
        changed: impl Fn(SpaceUsage) -> SpaceUsage,
    ) -> Result<(), OdgmError> {
        if !account.is_excess {
            let total = self.now.spaces.of_mut(account.share.space);
            *total = changed(*total);
        }
        for share in account.share.with_team(account.team) {
            let usage = &mut self.class(share)?.usage;
            *usage = changed(*usage);
        }
        Ok(())
    }

    /// What one class uses of a space, as the entry has changed it.
    pub(super) fn class(&mut self, share: ClassShare) -> Result<&mut ClassUsageRecord, OdgmError> {
        Ok(match self.classes.entry(share) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.stored.class_usage(share)?),
        })
    }
}

impl Account {
    fn of_id(record: &ExpiryRecord, share: ClassShare) -> Self {
        Self {
            share,
            team: record.team,
            is_excess: record.is_id_excess,
        }
    }

    fn of_result(record: &ExpiryRecord, share: ClassShare) -> Self {
        Self {
            share,
            team: record.team,
            is_excess: record.is_result_excess,
        }
    }
}

pub(super) fn only_bytes(bytes: u64) -> SpaceUsage {
    SpaceUsage { count: 0, bytes }
}

fn result_share(commit: &CommitRecord, outcome: &CommitOutcome) -> ClassShare {
    ClassShare {
        class: commit.class,
        space: OutcomeSpace::of_result(outcome),
    }
}

/// The approximate size of an outcome and its expiry.
fn id_usage(commit: &CommitRecord, outcome: &CommitOutcome) -> SpaceUsage {
    // Encoding both records would give the exact size, but costs too much.
    let texts = 2 * (commit.object.len() + commit.invocation.len());
    SpaceUsage {
        count: 1,
        bytes: (outcome.encoded_len() + texts + ID_OVERHEAD_BYTES) as u64,
    }
}
