//! What one run has read in one group.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::TurnAge;
use tokio::time::Instant;

use super::intent::Intent;
use crate::index::extent::{Footprint, Span};
use crate::storage::database_snapshot::DatabaseSnapshot;

/// With more objects of one class, a session counts as having read the whole class.
const OBJECTS_MAX: usize = 50_000;
/// The same for its spans.
const SPANS_MAX: usize = 1_000;
/// The position of a write that is not applied yet. It follows every read.
pub(super) const PENDING: u64 = u64::MAX;

/// What one read has seen of one class.
#[derive(Debug, Clone)]
pub struct Read {
    /// The number of the class.
    pub class: ClassId,
    /// The objects that it has read or looked for by their ids.
    pub objects: Vec<String>,
    /// What it has searched.
    pub span: Option<Span>,
}

impl Read {
    /// The read of one object, which need not exist.
    pub fn of_object(class: ClassId, object: &str) -> Self {
        Self {
            class,
            objects: vec![object.to_owned()],
            span: None,
        }
    }
}

/// Reads, each with the position in the write log of the first write that it has not seen.
#[derive(Default)]
pub(super) struct Reads(BTreeMap<ClassId, ClassReads>);

#[derive(Default)]
struct ClassReads {
    objects: HashMap<String, u64>,
    spans: Vec<(u64, Span)>,
}

impl Reads {
    pub(super) fn of(read: Read, since: u64) -> Self {
        let class = ClassReads {
            objects: read.objects.into_iter().map(|id| (id, since)).collect(),
            spans: read.span.map(|span| (since, span)).into_iter().collect(),
        };
        Self(BTreeMap::from([(read.class, class)]))
    }

    /// Adds later reads.
    pub(super) fn extend(&mut self, later: Self) {
        for (class, later) in later.0 {
            let own = self.0.entry(class).or_default();
            for (object, since) in later.objects {
                own.objects.entry(object).or_insert(since);
            }
            own.spans.extend(later.spans);
            if own.objects.len() > OBJECTS_MAX || own.spans.len() > SPANS_MAX {
                *own = ClassReads {
                    objects: HashMap::new(),
                    spans: vec![(0, Span::Class)],
                };
            }
        }
    }

    pub(super) fn has_class(&self, class: ClassId) -> bool {
        self.0.contains_key(&class)
    }

    /// Whether the write at `position` changes what one of the reads has seen.
    pub(super) fn are_changed_by(&self, position: u64, write: &Footprint) -> bool {
        let Some(reads) = self.0.get(&write.class) else {
            return false;
        };
        let is_earlier = |since: &u64| *since <= position;
        let is_object_read = match write.object() {
            Some(id) => reads.objects.get(id).is_some_and(is_earlier),
            None => write.is_whole_class() && reads.objects.values().any(is_earlier),
        };
        let mut spans = reads.spans.iter();
        is_object_read || spans.any(|(since, span)| is_earlier(since) && write.touches(span))
    }
}

/// A snapshot of a group, with what the conflict table knew at that moment.
#[derive(Clone)]
pub struct ReadView {
    pub(crate) snapshot: Arc<DatabaseSnapshot>,
    /// The snapshot has all writes before this position of the write log.
    pub(super) since: u64,
    /// The snapshot may lack these writes, although they are earlier in the serial order.
    pub(super) serialized: Vec<Arc<Intent>>,
    pub(super) index_epoch: u64,
}

/// One run in one group.
pub(super) struct Session {
    /// The term in which this host has led the group at the first read.
    pub(super) term: u64,
    /// The partitions that must still use the group at the end.
    pub(super) partitions: BTreeSet<PartitionId>,
    /// The ids of the reads that have had an answer.
    pub(super) answered: HashSet<u64>,
    pub(super) reads: Reads,
    /// The write log must keep the writes from this position on.
    pub(super) since: u64,
    /// The snapshot of all reads, if the session has one.
    pub(super) view: Option<ReadView>,
    pub(super) state: SessionState,
    /// When the run has certainly ended.
    pub(super) until: Instant,
    pub(super) age: TurnAge,
    /// Until then, younger writers must not change `reads` and `reserved`.
    pub(super) reserved_until: Option<Instant>,
    /// Reads that are repeated once the writes in flight have ended.
    pub(super) reserved: Reads,
}

/// What is known of a session's reads, apart from the write log. The state never improves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SessionState {
    /// No conflict is known.
    Current,
    /// A write that has left the log may have changed the reads. They are still from one snapshot.
    Overwritten,
    /// The reads are not from one consistent state.
    Torn,
}

impl Session {
    pub(super) fn worsen(&mut self, state: SessionState) {
        self.state = self.state.max(state);
    }
}
