//! Memoizes the results of expensive read-only methods.
//!
//! The result of a [pure](Purity) run is a function of a [`Key`] and a [`Version`]. A call takes
//! its snapshot as if it were to run, and accepts only a result of that snapshot's version. So a
//! hit has the same consistency as a run, and no write, deployment or failover has to invalidate
//! anything.
//!
//! Each key has at most one entry, which a call with another version replaces:
//!
//! - A call that finds no entry for its version adds [`State::Running`], and runs the method.
//! - A call that finds [`State::Running`] waits for that run. The entry becomes [`State::Stored`]
//!   if the run was pure and expensive, and is removed otherwise.
//! - A call that finds [`State::Stored`] gets the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use oprc_telemetry::metrics::Counter;
use oprc_telemetry::planted_bugs::{PlantedBug, is_planted};
use oprc_types::catalog::InstancePolicy;
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, MethodName};
use oprc_types::limits::KIB;
use oprc_types::wire::Tag;
use oprc_wasm::CallOutput;
use oprc_wasm::journal::hash_parts;
use parking_lot::Mutex;
use quick_cache::{Weighter, sync, unsync};
use sha2::Digest as _;
use tokio::time::timeout_at;

use crate::components::class_registry::LoadedClass;
use crate::guest::method_access::MethodAccess;
use crate::guest::purity::{Purity, SharedResult};
use crate::turn::request::MethodCall;
use crate::turn::snapshot::TurnSnapshot;

/// The processor time from which a run is expensive, in microseconds.
const EXPENSIVE_US: u64 = 250;
/// The most that one call adds to a [`Saving`]. A thread that was preempted in a few runs must not
/// make a cheap method look expensive.
const SAMPLE_US_MAX: u64 = 1_000;
/// Each call replaces one part in this many of a [`Saving`].
const DECAY_DIVISOR: u64 = 32;
/// The number of methods that have a [`Saving`].
const METHODS_MAX: usize = 4_096;
/// Larger arguments are not hashed, because the hash runs outside the limits of the class.
const ARGUMENT_BYTES_MAX: usize = 16 * KIB;
/// The memory of an entry without its result, including the cache's own bookkeeping.
const ENTRY_BYTES: usize = 256;

/// The memoized results of one host.
pub(crate) struct Memo {
    entries: Mutex<unsync::Cache<Key, Entry, EntryBytes>>,
    /// By class, class version and method.
    savings: sync::Cache<(ClassId, u64, MethodName), Arc<Saving>>,
    /// Calls that got the result of another call's run.
    pub(crate) hits: Counter,
    /// Calls that looked for a result, and had to run their method.
    pub(crate) misses: Counter,
}

/// The SHA-256 of all that a guest learns about its call without becoming impure.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Key([u8; 32]);

/// The code, the configuration and the fields that a run sees.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version {
    /// Each change of the class's code, settings, configuration or secrets makes a new revision.
    class_revision: u64,
    /// The version of the class. A canary has the revision of its class, but another version.
    code: u64,
    /// The repair of a corrupt replica changes fields, but not the tags of their objects.
    generation: u64,
    object: Tag,
}

struct Entry {
    version: Version,
    state: State,
}

enum State {
    Running(SharedResult),
    /// A result, with the processor time of its run.
    Stored(CallOutput, Duration),
}

#[derive(Clone)]
struct EntryBytes;

/// The moving average of the processor time that a hit would save a call of one method, in
/// microseconds. The calls of a method that is usually cheap or impure bypass the entries. It is an
/// estimate, so an update that is lost to a concurrent update does no harm.
struct Saving(AtomicU64);

/// What a call has found.
pub(super) enum Lookup<'m> {
    /// The call runs its method, and its result is never memoized.
    Excluded,
    Hit(CallOutput),
    /// The call runs its method, and then reports to [`Lookup::finish`].
    Miss(Miss<'m>),
}

pub(super) struct Miss<'m> {
    saving: Arc<Saving>,
    /// `None` if the result of this run serves no other call.
    claim: Option<Claim<'m>>,
}

/// Owns an entry in the state [`State::Running`]. Its drop releases the waiting calls, and removes
/// the entry if it is still in that state.
struct Claim<'m> {
    memo: &'m Memo,
    key: Key,
    version: Version,
    shared: SharedResult,
}

/// What the entry of a key means for a call.
enum Found<'m> {
    Stored(CallOutput, Duration),
    Running(SharedResult),
    Claimed(Claim<'m>),
    /// The entry is for a later version of the object, which the next calls will ask for.
    Newer,
}

impl Memo {
    /// Creates an empty memo, whose entries take up to `bytes_max`.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            entries: Mutex::new(unsync::Cache::with_weighter(bytes_max as u64, EntryBytes)),
            savings: sync::Cache::new(METHODS_MAX),
            hits: Counter::default(),
            misses: Counter::default(),
        }
    }

    /// The memory of all entries.
    pub(crate) fn bytes(&self) -> usize {
        self.entries.lock().weight() as usize
    }

    /// Looks for the result that `call` would have on `snapshot`, which must have no uncommitted
    /// writes. Waits if another call is computing that result.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(super) async fn look_up(
        &self,
        class: &LoadedClass,
        call: &MethodCall<'_>,
        snapshot: &TurnSnapshot,
    ) -> Result<Lookup<'_>, Problem> {
        debug_assert!(snapshot.speculative.is_none());
        if is_excluded(class, call) || snapshot.is_outdated(&class.class)? {
            return Ok(Lookup::Excluded);
        }
        let saving = self.saving(class, call.method);
        if !saving.is_worthwhile() {
            let claim = None;
            return Ok(Lookup::Miss(Miss { saving, claim }));
        }

        let key = Key::of(class, call, snapshot);
        let claim = match self.find_or_claim(key, Version::of(class, snapshot)) {
            Found::Stored(output, time) => {
                saving.record(time);
                self.hits.increment();
                return Ok(Lookup::Hit(output));
            }
            // A nested call does not wait: the run may need a slot that the call's callers occupy.
            Found::Running(shared) if call.client.is_some() => {
                // boxed, so that the futures of other calls stay small
                if let Ok(Some(output)) = Box::pin(timeout_at(call.deadline, shared.wait())).await {
                    self.hits.increment();
                    return Ok(Lookup::Hit(output.clone()));
                }
                None
            }
            // A field can expire while the version stays the same. A change of an expiry does
            // make a new version, so a stored result needs no such check.
            Found::Claimed(claim) if !snapshot.has_field_times()? => Some(claim),
            Found::Running(_) | Found::Claimed(_) | Found::Newer => None,
        };
        self.misses.increment();
        Ok(Lookup::Miss(Miss { saving, claim }))
    }

    fn saving(&self, class: &LoadedClass, method: &MethodName) -> Arc<Saving> {
        let key = (class.class.id, class.class.version, method.clone());
        self.savings.get(&key).unwrap_or_else(|| {
            // A new method counts as worthwhile until about 20 calls have shown otherwise.
            let saving = Arc::new(Saving(AtomicU64::new(2 * EXPENSIVE_US)));
            self.savings.insert(key, saving.clone());
            saving
        })
    }

    fn find_or_claim(&self, key: Key, version: Version) -> Found<'_> {
        let mut entries = self.entries.lock();
        match entries.get(&key) {
            Some(entry) if entry.version == version => match &entry.state {
                State::Stored(output, time) => Found::Stored(output.clone(), *time),
                State::Running(shared) => Found::Running(shared.clone()),
            },
            Some(entry) if entry.version.follows(version) => Found::Newer,
            _ => {
                let shared = SharedResult::default();
                let state = State::Running(shared.clone());
                entries.insert(key, Entry { version, state });
                Found::Claimed(Claim {
                    memo: self,
                    key,
                    version,
                    shared,
                })
            }
        }
    }
}

/// Whether a call is never memoized, whatever its guest does.
fn is_excluded(class: &LoadedClass, call: &MethodCall<'_>) -> bool {
    // A reused instance has the memory of earlier calls. The run of a live method must report what
    // it has read, and a gateway already shares that run among its subscribers.
    class.class.settings.instances() == InstancePolicy::Reused
        || call.invoke.is_live()
        || call.invoke.only_authorizes()
        || call.invoke.payload.len() > ARGUMENT_BYTES_MAX
}

impl Lookup<'_> {
    /// The purity with which the run of the call begins.
    pub(super) fn purity(&self) -> Purity {
        match self {
            Self::Miss(miss) => Purity::new(miss.claim.as_ref().map(|it| it.shared.clone())),
            Self::Excluded | Self::Hit(_) => Purity::default(),
        }
    }

    /// Returns the result of a call whose `run` has ended with `result`, and memoizes it if that is
    /// safe. After a hit, the run has only asked `authorize`.
    pub(super) fn finish(
        self,
        result: Result<CallOutput, Problem>,
        run: &MethodAccess,
    ) -> Result<CallOutput, Problem> {
        let Miss { saving, claim } = match self {
            Self::Excluded => return result,
            Self::Hit(memoized) => return result.map(|_| memoized),
            Self::Miss(miss) => miss,
        };
        // A call that was rejected before its guest ran says nothing about the method.
        let Some(time) = run.snapshot.processor_time else {
            return result;
        };
        match &result {
            Ok(output) if run.purity.is_pure() => {
                saving.record(time);
                if let Some(claim) = claim {
                    claim.publish(output, time);
                }
            }
            _ => saving.record(Duration::ZERO),
        }
        result
    }
}

impl Claim<'_> {
    /// Gives the result of a pure run to the waiting calls, and stores it if the run was expensive.
    fn publish(self, output: &CallOutput, time: Duration) {
        let _already_set = self.shared.set(Some(output.clone()));
        if time < Duration::from_micros(EXPENSIVE_US) {
            return;
        }

        // A copy, because the buffer of the payload can be much larger than the payload.
        let stored = CallOutput {
            payload: output.payload.as_deref().map(Bytes::copy_from_slice),
            form: output.form,
        };
        let entry = Entry {
            version: self.version,
            state: State::Stored(stored, time),
        };
        let mut entries = self.memo.entries.lock();
        if entries.peek(&self.key).is_none_or(|it| self.owns(it)) {
            entries.insert(self.key, entry);
        }
    }

    fn owns(&self, entry: &Entry) -> bool {
        matches!(&entry.state, State::Running(shared) if Arc::ptr_eq(shared, &self.shared))
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let _already_set = self.shared.set(None);
        let mut entries = self.memo.entries.lock();
        entries.remove_if(&self.key, |entry| self.owns(entry));
    }
}

impl Key {
    fn of(class: &LoadedClass, call: &MethodCall<'_>, snapshot: &TurnSnapshot) -> Self {
        let invoke = call.invoke;
        // `authorize` gets the caller as an argument, and runs in the instance of the method. It
        // can leave the caller in a module variable, which the method reads without an import.
        let asked = call.authorization(&class.class.settings);
        let (caller, claims) = match asked {
            Some(_) if !is_planted(PlantedBug::MemoNoCaller) => {
                (invoke.caller.as_bytes(), &invoke.claims[..])
            }
            _ => (&[][..], &[][..]),
        };
        let flags = [
            invoke.form() as u8,
            invoke.result_form() as u8,
            u8::from(asked.is_some()),
        ];
        let parts: [&[u8]; 7] = [
            &class.class.id.0.to_le_bytes(),
            snapshot.object.as_str().as_bytes(),
            call.method.as_str().as_bytes(),
            &invoke.payload,
            &flags,
            caller,
            claims,
        ];
        Self(hash_parts(&parts).finalize().into())
    }
}

impl Version {
    fn of(class: &LoadedClass, snapshot: &TurnSnapshot) -> Self {
        let mut object = snapshot.base();
        if is_planted(PlantedBug::MemoNoIncarnation) {
            object.incarnation = 0;
        }
        Self {
            class_revision: class.revision.revision,
            code: class.revision.version,
            generation: snapshot.replica_generation(),
            object,
        }
    }

    /// Whether this is a later version of the same incarnation of the object.
    fn follows(self, other: Self) -> bool {
        self.generation == other.generation
            && self.object.incarnation == other.object.incarnation
            && self.object.version > other.object.version
    }
}

impl Weighter<Key, Entry> for EntryBytes {
    fn weight(&self, _: &Key, entry: &Entry) -> u64 {
        let result_bytes = match &entry.state {
            State::Running(_) => 0,
            State::Stored(output, _) => output.payload.as_ref().map_or(0, Bytes::len),
        };
        (ENTRY_BYTES + result_bytes) as u64
    }
}

impl Saving {
    fn is_worthwhile(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= EXPENSIVE_US
    }

    /// Notes a call for which a hit has saved this time, or would have.
    fn record(&self, time: Duration) {
        let sample = (time.as_micros() as u64).min(SAMPLE_US_MAX);
        let sum = self.0.load(Ordering::Relaxed) * (DECAY_DIVISOR - 1) + sample;
        self.0.store(sum / DECAY_DIVISOR, Ordering::Relaxed);
    }
}
