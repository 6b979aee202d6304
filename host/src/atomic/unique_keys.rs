//! Keeps unique indexes free of duplicates. Each partition indexes only its own objects, so a
//! commit that gives an object a new key must ask all groups.
//!
//! The commit first publishes its writes as an intent in its own group. Then it probes each group,
//! whose leader waits for the other intents with that key, and then looks for a row. Of two commits
//! with one key, at least one meets the intent or the row of the other commit. If each meets an
//! intent, the younger commit withdraws its intent, and tries again later.

use bytes::Bytes;
use futures::future::try_join_all;
use oprc_mesh::listings::{Contention, QueryHosts as _, partition_sets, read_partitions};
use oprc_odgm::{
    Change, CommitCheck, IntentGuard, IntentOwner, OdgmError, conflict, time_record, unique_key,
};
use oprc_types::catalog::Index;
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::indexes::IndexField;
use oprc_types::wire::{
    Consistency, FieldWrite, ProbeKeys, QueryMatch, QueryObjects, UniqueChange,
};
use tokio::time::Instant;

use crate::commit::write_set::WriteSet;
use crate::durable::lock_record::decode_prepared;
use crate::grid::queries::Leaders;
use crate::turn::snapshot::TurnSnapshot;

/// What some commits change in unique indexes.
pub(crate) struct UniqueChanges {
    pub(crate) changes: Vec<UniqueChange>,
    /// See [`CommitCheck::unique_indexes`].
    indexes: usize,
    /// The commit upgrades the state of its object.
    is_upgrade: bool,
}

impl UniqueChanges {
    /// Compares the keys of the objects before and after their writes.
    ///
    /// # Errors
    /// `invalid` for a value that a unique index cannot compare.
    pub(crate) fn of(turns: &[(&TurnSnapshot, &WriteSet)]) -> Result<Self, Problem> {
        let mut all = Self {
            changes: Vec::new(),
            indexes: 0,
            is_upgrade: turns.iter().any(|(_, write_set)| write_set.keeps_turn),
        };
        for (snapshot, write_set) in turns {
            let location = &snapshot.location;
            for index in location.partition.unique_indexes(location.class) {
                all.indexes += 1;
                all.changes.extend(change_in(index, snapshot, write_set)?);
            }
        }
        Ok(all)
    }

    pub(crate) fn adds_keys(&self) -> bool {
        self.changes.iter().any(|change| !change.key.is_empty())
    }

    /// The check that no unique index is added before the commits are queued.
    pub(crate) fn commit_check(&self) -> CommitCheck {
        CommitCheck {
            session: None,
            unique_indexes: self.indexes,
            decode: decode_prepared,
        }
    }

    /// The changes, grouped by their indexes.
    fn by_index(&self) -> Vec<Vec<&UniqueChange>> {
        let mut groups: Vec<Vec<&UniqueChange>> = Vec::new();
        for change in &self.changes {
            let is_same = |it: &&mut Vec<&UniqueChange>| {
                (it[0].class_id, &it[0].index) == (change.class_id, &change.index)
            };
            match groups.iter_mut().find(is_same) {
                Some(group) => group.push(change),
                None => groups.push(vec![change]),
            }
        }
        groups
    }
}

/// The change of one object's key. `None` if the key stays.
fn change_in(
    index: Index,
    snapshot: &TurnSnapshot,
    write_set: &WriteSet,
) -> Result<Option<UniqueChange>, Problem> {
    let write = write_set.object_write(snapshot);
    let is_upgrade = write_set.keeps_turn;
    // A new object has no row, not even for the defaults of its fields. An object that is not
    // upgraded may have none either. So their keys are new to the index.
    let has_row = snapshot.head.is_some() && !is_upgrade;
    check_expiries(&index, write.writes)?;
    let is_untouched = index.parsed_fields().all(|it| write.keeps(it.key()));
    if write.change == Change::Keep || (is_untouched && has_row) {
        return Ok(None);
    }
    // The index of a later state version compares the values after the object's upgrade.
    let catalog = snapshot.location.catalog();
    let class = catalog.class(snapshot.class.as_str());
    if class.is_some_and(|class| class.stored_index(index.clone()) != index) {
        return Ok(None);
    }

    let stored = |key: &str| snapshot.field(&FieldKey::parse(key)?);
    let written = |key: &str| match write.writes.iter().rfind(|write| write.key == key) {
        _ if write.keeps(key) => stored(key),
        found => Ok(found.and_then(|write| write.value.clone())),
    };
    // The deletion of an expired field cannot be refused. It leaves the key that queries see.
    let visible = |key: &str| {
        if snapshot.is_expired(key)? {
            Ok(None)
        } else {
            stored(key)
        }
    };
    let (mut has_expired, mut keeps_visible) = (false, true);
    for key in index.parsed_fields().map(IndexField::key) {
        has_expired |= snapshot.is_expired(key)?;
        keeps_visible &= written(key)? == visible(key)?;
    }
    let is_expiry = has_expired && keeps_visible;
    let new = match write.change {
        Change::Delete => None,
        _ if is_expiry => None,
        // A value from before the index must not block the upgrade. No write can duplicate it.
        _ => match unique_key(&index, written) {
            Err(problem) if is_upgrade && problem.kind() == Code::Invalid => None,
            key => key?,
        },
    };
    let is_exempt = snapshot.head.is_none() && new.is_none();
    if is_exempt || (has_row && unique_key(&index, stored).is_ok_and(|old| old == new)) {
        return Ok(None);
    }
    Ok(Some(UniqueChange {
        class: snapshot.class.to_string(),
        class_id: snapshot.location.class,
        index,
        object: snapshot.object.to_string(),
        key: new.unwrap_or_default(),
    }))
}

/// Checks that `writes` let no field of a unique index expire to a value. An expiry cannot be
/// refused, so several objects could get that value.
fn check_expiries(index: &Index, writes: &[FieldWrite]) -> Result<(), Problem> {
    for field in index.parsed_fields().filter(|it| it.has_default()) {
        let time = time_record(field.key(), None).key;
        if (writes.iter()).any(|write| write.key == time && write.value.is_some()) {
            let detail = format!(
                "{} cannot expire, because its initial value would break the unique index {}",
                field.path, index.name
            );
            return Err(Problem::new(Code::Invalid, detail).hint("let the field start as null"));
        }
    }
    Ok(())
}

/// Returns the intent from `publish` once no other object has, or is getting, one of the new keys.
/// Without `can_withdraw`, the owner has other intents or locks, so the whole run must abort if the
/// probe has to be repeated.
///
/// # Errors
/// `unique-violation`; `yield`; `deadline`; `unavailable` if a group gives no answer.
pub(crate) async fn claim_keys(
    leaders: &Leaders<'_>,
    owner: &IntentOwner,
    unique: &UniqueChanges,
    publish: impl Fn() -> Result<IntentGuard, OdgmError>,
    can_withdraw: bool,
    deadline: Instant,
) -> Result<IntentGuard, Problem> {
    let indexes = unique.by_index();
    let mut contention = Contention::default();
    loop {
        let intent = publish()?;
        let probes: Vec<_> = (indexes
            .iter()
            .map(|it| probe(leaders, owner, it, unique.is_upgrade)))
        .collect();
        match try_join_all(probes).await {
            Ok(_) => return Ok(intent),
            Err(problem) if problem.kind() == Code::Yield && can_withdraw => drop(intent),
            Err(problem) if problem.kind() == Code::CallTimeout => {
                let detail = format!("a unique index could not be checked: {}", problem.detail);
                return Err(Problem::not_run(Code::Unavailable, detail));
            }
            Err(problem) => return Err(problem),
        }
        contention.back_off(deadline).await?;
    }
}

/// Checks the `changes` of one index against each other, and against all groups.
async fn probe(
    leaders: &Leaders<'_>,
    owner: &IntentOwner,
    changes: &[&UniqueChange],
    is_upgrade: bool,
) -> Result<(), Problem> {
    let first = changes[0];
    let mut keys: Vec<Bytes> = changes.iter().map(|change| change.key.clone()).collect();
    keys.retain(|key| !key.is_empty());
    keys.sort_unstable();
    if keys.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(violation(first));
    }

    let catalog = leaders.catalog();
    let class = catalog.class(&first.class);
    let class = class.filter(|class| class.id == first.class_id && !keys.is_empty());
    let Some((class, grid)) = class.and_then(|class| Some((class, catalog.grid(&class.grid)?)))
    else {
        return Ok(()); // a removed class commits only the turns that have begun
    };
    // The deployment that builds an index looks for duplicates afterwards.
    let is_in_use = class.stored_indexes().contains(&first.index);
    let plan = QueryObjects {
        class: first.class.clone(),
        class_id: first.class_id,
        revision: class.revision,
        index: first.index.clone(),
        consistency: Consistency::Linearizable as i32,
        probe: Some(Box::new(ProbeKeys {
            owner: owner.id.clone(),
            age: owner.age,
            keys,
            // Upgrades must not wait for each other, and each of them makes a probe of its own.
            skips_stale: is_upgrade || !is_in_use,
        })),
        ..QueryObjects::default()
    };
    let mut requests = Vec::new();
    for partitions in partition_sets(grid, &plan) {
        let query = QueryObjects {
            partitions,
            ..plan.clone()
        };
        let send = move |partition, query| leaders.page(partition, query);
        requests.push(read_partitions(query, send));
    }

    // An object whose key changes too no longer has the key that its row shows.
    let is_other = |found: &&QueryMatch| changes.iter().all(|it| it.object != found.object.id);
    let mut is_decided = true;
    for part in try_join_all(requests).await?.iter().flatten() {
        for holder in part.answer.items.iter().filter(is_other) {
            // A turn that began before the expiry can still keep the value, until it is deleted.
            if holder.expires_in_ms != Some(0) {
                return Err(violation(first));
            }
            is_decided = false;
        }
        is_decided &= part.answer.is_built || !is_in_use;
    }
    if is_decided { Ok(()) } else { Err(conflict()) }
}

/// Names neither the value nor the other object, because the caller may not be allowed to know
/// them.
/// The Rust SDK takes the name of the index from this text.
fn violation(change: &UniqueChange) -> Problem {
    let UniqueChange { class, index, .. } = change;
    let fields: Vec<_> = index.parsed_fields().map(|field| field.path).collect();
    let detail = format!(
        "another object of {class} has the same {}, which the unique index {} forbids",
        fields.join(" and "),
        index.name
    );
    Problem::not_run(Code::UniqueViolation, detail)
        .public()
        .hint("use another value; null is exempt, and an empty string is a value")
}
