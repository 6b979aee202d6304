//! What an attempt of a turn starts from: the object, and everything that its commit is fenced by.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use oprc_odgm::{
    AwaitedCall, AwakeGuard, Connection, DueField, FieldRange, Handover, Head, OutgoingMessage,
    Reader, Rejection, TimerTotals,
};
use oprc_types::catalog::{Class, STATE_VERSION_FIELD, stored_state_version};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::ComputedPath;
use oprc_types::key_range::KeyRange;
use oprc_types::limits::{KIB, PAGE_BYTES_MAX, WRITE_KIB};
use oprc_types::wire::{ConnectionId, Field, Tag};
use tokio::time::Instant;

use super::object_location::ObjectLocation;
use crate::changes::write_buffer::Lookup;
use crate::mailbox::commit_pipeline::SpeculativeState;

/// After this many lookups of expiry times, a search for all of them is cheaper than further ones.
const TIME_LOOKUPS_BEFORE_SEARCH: usize = 16;

/// An object as an attempt of a turn, or a read-only method, found it. It is boxed, because it
/// passes through many futures, and each of them would copy it.
pub(crate) struct TurnSnapshot {
    pub(crate) class: ClassName,
    pub(crate) object: ObjectId,
    /// The partition, and the class revision that is run.
    pub(crate) location: ObjectLocation,
    /// The term in which this host led the partition before anything was read. A commit in another
    /// term is rejected.
    pub(crate) term: u64,
    /// Reads the committed state below `speculative`.
    reader: Reader,
    /// `None` if the object does not exist.
    pub(crate) head: Option<Head>,
    /// Commits in flight that the attempt builds on. `None` if it starts from the committed state.
    pub(crate) speculative: Option<SpeculativeState>,
    /// Fields whose time is over at this time are absent, in milliseconds since the Unix epoch. It
    /// is the same for the whole turn.
    pub(crate) start_ms: u64,
    /// What guests have used in the attempt. `None` if none has run.
    pub(crate) processor_time: Option<Duration>,
    /// A deployment tries code that is not deployed yet on this snapshot, and commits nothing.
    pub(crate) is_trial: bool,
    /// See [`oprc_types::wire::ReadSession::reserve_ms`].
    pub(crate) reserve_ms: u64,
    /// The field with the state version, once [`Self::is_outdated`] has read it. The runtime asks
    /// for it again, and in a large object each read goes to the database.
    state_version: OnceLock<Option<Bytes>>,
    /// The calls of [`Self::field_time`] so far.
    time_lookups: AtomicUsize,
    /// See [`Reader::lacks_field_times`]. Each read and write of a field asks for its time.
    lacks_times: OnceLock<bool>,
    /// See [`Self::admit`].
    admission: Option<Result<AwaitedCall, Handover>>,
    /// Keeps the leader ready to commit, however long the attempt takes.
    _awake: AwakeGuard,
}

impl TurnSnapshot {
    /// The object for a turn.
    ///
    /// Reads see the newest committed state, not one moment. That is enough: if another leader
    /// changes the object meanwhile, the turn's fence fails.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn for_turn(
        class: &ClassName,
        object: &ObjectId,
        location: ObjectLocation,
        speculative: Option<SpeculativeState>,
    ) -> Result<Box<Self>, Problem> {
        // Before any state is read: then a commit carries the term in which its state was read, or
        // an earlier one.
        let term = location.partition.leader_term()?;
        let reader = location.partition.reader();
        Self::new(class, object, location, term, reader, speculative)
    }

    /// The object as `reader` and the commits in flight show it. `term` was read before the reader
    /// was taken.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn new(
        class: &ClassName,
        object: &ObjectId,
        location: ObjectLocation,
        term: u64,
        reader: Reader,
        speculative: Option<SpeculativeState>,
    ) -> Result<Box<Self>, Problem> {
        let head = match &speculative {
            Some(state) => Some(state.head),
            None => reader.head(location.class, object)?,
        };
        Ok(Box::new(Self {
            _awake: location.partition.keep_awake(),
            start_ms: location.partition.now_ms(),
            class: class.clone(),
            object: object.clone(),
            location,
            term,
            reader,
            head,
            speculative,
            processor_time: None,
            is_trial: false,
            reserve_ms: 0,
            state_version: OnceLock::new(),
            time_lookups: AtomicUsize::new(0),
            lacks_times: OnceLock::new(),
            admission: None,
        }))
    }

    /// Makes the planned handovers of the partition wait until this snapshot is dropped, or until
    /// `deadline`. Returns the handover that has already begun, if it will not wait.
    pub(crate) fn admit(&mut self, deadline: Instant, is_nested: bool) -> Option<Handover> {
        self.admission = Some(self.location.partition.register_call(deadline, is_nested));
        self.handover()
    }

    /// The handover that does not wait for this attempt. The attempt must then have no effect
    /// outside its object, because the next leader would repeat the effect.
    pub(crate) fn handover(&self) -> Option<Handover> {
        self.admission.as_ref()?.as_ref().err().cloned()
    }

    /// Counts the attempt as load of its partition. To be called once it has succeeded, with its
    /// commit if it has one: load splits groups for good, which a bug in a class must not do.
    /// `turn_time` is the time since the arrival of a turn; `None` for a run that only reads.
    pub(crate) fn count_as_load(&self, turn_time: Option<Duration>) {
        if let Some(time) = self.processor_time {
            self.location.partition.count_call(time, turn_time);
        }
    }

    /// The rejection of a turn that the host itself finds to be out of date.
    pub(crate) fn outdated(&self) -> Rejection {
        Rejection::Base {
            current: self.base(),
        }
    }

    /// The partition's time, in milliseconds since the Unix epoch.
    pub(crate) fn now_ms(&self) -> u64 {
        self.location.partition.now_ms()
    }

    /// The object's version. `None` if it does not exist.
    pub(crate) fn tag(&self) -> Option<Tag> {
        self.head.map(|head| head.tag)
    }

    /// The same as a fence of a commit: (0, 0) if the object does not exist.
    pub(crate) fn base(&self) -> Tag {
        self.tag().unwrap_or_default()
    }

    /// See [`Reader::generation`].
    pub(crate) fn replica_generation(&self) -> u64 {
        self.reader.generation()
    }

    /// Whether the commits that the attempt builds on were proposed in an earlier term. They may be
    /// void in this one.
    pub(crate) fn is_of_earlier_term(&self) -> bool {
        self.speculative
            .as_ref()
            .is_some_and(|state| state.term != self.term)
    }

    /// Whether a commit that the attempt builds on is known to have failed.
    pub(crate) fn is_aborted(&self) -> bool {
        self.speculative
            .as_ref()
            .is_some_and(SpeculativeState::is_aborted)
    }

    /// The size of the old values that a direct write reads to check its deletions. The thread
    /// serves no other request meanwhile.
    pub(crate) fn old_values_bytes_max(&self) -> usize {
        2 * KIB * self.location.limits.write_kib.max(WRITE_KIB.default) as usize
    }

    /// A field's value. `None` if the object has no such field.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn field(&self, key: &FieldKey) -> Result<Option<Bytes>, Problem> {
        if let Some(value) = self.state_version.get()
            && key.as_str() == STATE_VERSION_FIELD
        {
            return Ok(value.clone());
        }

        // commits in flight first: one that is applied in between is seen there or in the committed
        // state
        if let Some(state) = &self.speculative
            && let Lookup::Buffered(value) = state.pipeline.field(key)
        {
            return Ok(value);
        }
        match &self.head {
            Some(head) => Ok(self
                .reader
                .field(self.location.class, &self.object, head, key)?),
            None => Ok(None),
        }
    }

    /// Whether the object exists, and has another state version than `class`.
    ///
    /// # Errors
    /// `stale-class` if newer code has upgraded it. The database cannot be read, or the stored
    /// version is not a number.
    pub(crate) fn is_outdated(&self, class: &Class) -> Result<bool, Problem> {
        let current = class.state_version();
        if current == 0 || self.head.is_none() {
            return Ok(false);
        }
        let stored = self.field(&FieldKey::parse(STATE_VERSION_FIELD)?)?;
        let stored = self.state_version.get_or_init(|| stored);
        let stored = stored_state_version(stored.as_deref())?;
        if stored > current && self.location.partition.class_revision(class.id)? > class.revision {
            let detail = "a deployment has upgraded the object";
            return Err(Problem::not_run(Code::StaleClass, detail));
        }
        Ok(stored != current)
    }

    /// Whether the object is [outdated](Self::is_outdated), or lacks one of the `computed` paths.
    /// A method runs only afterwards, because its own queries could otherwise wait for the upgrade.
    ///
    /// # Errors
    /// Those of [`Self::is_outdated`].
    pub(crate) fn needs_upgrade(
        &self,
        class: &Class,
        computed: &[String],
    ) -> Result<bool, Problem> {
        if self.is_outdated(class)? {
            return Ok(true);
        }
        if self.head.is_none() {
            return Ok(false);
        }
        let key_of: fn(&str) -> &str = |path| ComputedPath::parse(path).key;
        for of_field in computed.chunk_by(|a, b| key_of(a) == key_of(b)) {
            let content = self.live_field(&FieldKey::parse(key_of(&of_field[0]))?)?;
            let mut paths = of_field.iter().map(|path| ComputedPath::parse(path));
            if paths.any(|path| path.is_missing_in(content.as_deref())) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When a field expires, in milliseconds since the Unix epoch. Turns that change times are
    /// never built on, so the committed state is complete.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn field_time(&self, key: &str) -> Result<Option<u64>, Problem> {
        let Some(head) = &self.head else {
            return Ok(None);
        };
        let class = self.location.class;
        let search = || self.reader.lacks_field_times(class, &self.object, head);
        if self.time_lookups.fetch_add(1, Ordering::Relaxed) >= TIME_LOOKUPS_BEFORE_SEARCH
            && *self.lacks_times.get_or_init(search)
        {
            return Ok(None);
        }
        Ok(self.reader.field_time(class, &self.object, head, key)?)
    }

    /// The same for all fields that have a time, and whose keys begin with `prefix`.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn field_times(&self, prefix: &str) -> Result<Vec<(String, u64)>, Problem> {
        let Some(head) = &self.head else {
            return Ok(Vec::new());
        };
        Ok(self
            .reader
            .field_times(self.location.class, &self.object, head, prefix)?)
    }

    /// Whether any field has a time.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn has_field_times(&self) -> Result<bool, Problem> {
        let Some(head) = &self.head else {
            return Ok(false);
        };
        Ok(self
            .reader
            .has_field_times(self.location.class, &self.object, head)?)
    }

    /// See [`Reader::due_fields`].
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn due_fields(
        &self,
        from: &str,
        items: usize,
        bytes: usize,
    ) -> Result<(Vec<DueField>, bool), Problem> {
        let Some(head) = &self.head else {
            return Ok((Vec::new(), false));
        };
        let class = self.location.class;
        Ok(self
            .reader
            .due_fields(class, &self.object, head, from, items, bytes)?)
    }

    /// Whether the time of a field was over when the turn began.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn is_expired(&self, key: &str) -> Result<bool, Problem> {
        Ok(self
            .field_time(key)?
            .is_some_and(|at_ms| at_ms <= self.start_ms))
    }

    /// Like [`Self::field`], but `None` if the field has expired.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn live_field(&self, key: &FieldKey) -> Result<Option<Bytes>, Problem> {
        match self.field(key)? {
            Some(_) if self.is_expired(key.as_str())? => Ok(None),
            value => Ok(value),
        }
    }

    /// Like [`Self::fields`], without those that have expired.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn live_fields(
        &self,
        keys: &KeyRange,
        items: usize,
    ) -> Result<(Vec<Field>, bool), Problem> {
        let Some(head) = &self.head else {
            return self.fields(keys, items);
        };
        let page = |keys: &KeyRange| self.fields(keys, items);
        let class = self.location.class;
        self.reader
            .live_page(class, &self.object, head, keys, self.start_ms, page)
    }

    /// The first `items` fields among `keys`, and whether more follow.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn fields(
        &self,
        keys: &KeyRange,
        items: usize,
    ) -> Result<(Vec<Field>, bool), Problem> {
        let Some(head) = &self.head else {
            return Ok((Vec::new(), false));
        };
        let committed = |keys: &KeyRange| -> Result<(Vec<Field>, bool), Problem> {
            let range = FieldRange {
                keys,
                items,
                bytes: PAGE_BYTES_MAX,
            };
            let class = self.location.class;
            Ok(self.reader.fields(class, &self.object, head, range)?)
        };

        let Some(state) = &self.speculative else {
            return committed(keys);
        };
        let writes = state.pipeline.writes(); // before the committed state, as in `field`
        let mut keys = keys.clone();
        loop {
            let (page, more) = committed(&keys)?;
            let merged = writes.merge(page, more, &keys, items);
            match merged.resume {
                Some(rest) if merged.items.is_empty() => keys = rest,
                _ => return Ok((merged.items, merged.more)),
            }
        }
    }

    /// The number of entries of a collection that have not expired. `None` if only a scan can tell.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn collection_entries(&self, name: &str) -> Result<Option<u64>, Problem> {
        let keys = KeyRange::of_collection(name);
        // Whether an entry exists, where a pending write or an expiry overrides the stored state.
        let mut exists = BTreeMap::new();
        if let Some(state) = &self.speculative {
            let writes = state.pipeline.writes(); // before the committed state, as in `field`
            let writes = writes.writes_in(&keys);
            exists.extend(writes.map(|(key, value)| (key.clone(), value.is_some())));
        }
        for (key, at_ms) in self.field_times(keys.start())? {
            if at_ms <= self.start_ms {
                exists.insert(FieldKey::parse(&key)?, false);
            }
        }

        // The count and the entries must be of one moment, although commits are being applied.
        let class = self.location.class;
        let reader = self.reader.frozen(class, &self.object)?;
        let Some(head) = reader.head(class, &self.object)? else {
            return Ok(Some(0));
        };
        let Some(mut entries) = reader.collection_entries(class, &self.object, &head, name)? else {
            return Ok(None);
        };
        for (key, exists) in exists {
            let is_counted = reader.field(class, &self.object, &head, &key)?.is_some();
            entries = entries + u64::from(exists) - u64::from(is_counted);
        }
        Ok(Some(entries))
    }

    /// A connection of the object. Turns that change connections are never built on, so the
    /// committed state is complete.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn connection(&self, id: ConnectionId) -> Result<Option<Connection>, Problem> {
        Ok(self
            .reader
            .connection(self.location.class, &self.object, id)?)
    }

    /// The same for all connections, oldest first.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn connections(&self) -> Result<Vec<Connection>, Problem> {
        Ok(self.reader.connections(self.location.class, &self.object)?)
    }

    /// Number and size of the object's messages that are not due yet, without those of commits in
    /// flight.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn timer_totals(&self) -> Result<TimerTotals, Problem> {
        Ok(self
            .reader
            .timer_totals(self.location.class, self.object.as_str())?)
    }

    /// When the object's timer of this name is due, without those of commits in flight. `None` if
    /// there is none.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn timer_due_ms(&self, name: &str) -> Result<Option<u64>, Problem> {
        Ok(self
            .reader
            .timer_due_ms(self.location.class, &self.object, name)?)
    }

    /// The object's timer of this name. Turns that set or cancel timers are never built on, so the
    /// committed state is complete.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn timer(&self, name: &str) -> Result<Option<OutgoingMessage>, Problem> {
        Ok(self.reader.timer(self.location.class, &self.object, name)?)
    }

    /// Whether the object has a timer of this name. Turns that set or cancel timers are never built
    /// on, so the committed state is complete.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn has_timer(&self, name: &str) -> Result<bool, Problem> {
        Ok(self.timer_due_ms(name)?.is_some())
    }
}
