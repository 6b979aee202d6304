//! The cluster version: which formats and rules a program uses.
//!
//! A program supports a range of versions, and the catalog names the active one. Whatever a program
//! stores, sends or decides follows the active version, so a newer program alone changes nothing,
//! and a host can go back to the older one. `oprc cluster finalize` raises the active version.
//!
//! `docs/internals/compatibility.md` says which changes need a new version.

use std::cell::Cell;
use std::fmt;
use std::sync::LazyLock;

use crate::error::{Code, Problem};

/// In development builds, this variable replaces [`ClusterVersion::NEWEST`], so that one program
/// can play several releases.
pub const NEWEST_VARIABLE: &str = "OPRC_TEST_NEWEST_VERSION";

thread_local! {
    /// See [`ClusterVersion::simulate_newest`].
    static SIMULATED: Cell<Option<u8>> = const { Cell::new(None) };
}

/// The version of everything that hosts store, replicate and send, and of the rules by which they
/// apply it. Log entries have one byte for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// The version of the first release. Unreleased builds have used the lower numbers.
    pub const OLDEST: Self = Self(31);
    /// The version of the newest [`Feature`].
    pub const NEWEST: Self = Self(33);

    /// The newest version that this process supports: see [`NEWEST_VARIABLE`].
    pub fn newest() -> Self {
        static PLAYED: LazyLock<Option<u8>> =
            LazyLock::new(|| std::env::var(NEWEST_VARIABLE).ok()?.parse().ok());

        let played = if cfg!(debug_assertions) {
            SIMULATED.get().or(*PLAYED)
        } else {
            None
        };
        played.map_or(Self::NEWEST, |number| Self(number.into()))
    }

    /// Like [`NEWEST_VARIABLE`], but for this thread, on which the simulator runs its hosts.
    pub fn simulate_newest(self) {
        SIMULATED.set(u8::try_from(self.0).ok());
    }

    /// Whether this process can use the formats and rules of the version.
    pub fn is_supported(self) -> bool {
        (Self::OLDEST..=Self::newest()).contains(&self)
    }

    /// Whether programs may use a feature while this version is active.
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.since()
    }

    /// Checks that this version, the active one, has a feature. `user` is what needs it.
    ///
    /// # Errors
    /// `conflict`, with the steps that turn the feature on.
    pub fn require(self, feature: Feature, user: &str) -> Result<(), Problem> {
        if self.has(feature) {
            return Ok(());
        }
        let since = feature.since();
        let detail = format!("{user} needs cluster version {since}, but the cluster has {self}");
        Err(Problem::not_run(Code::Conflict, detail)
            .hint("upgrade all hosts and gateways, and then run `oprc cluster finalize`"))
    }

    /// The end of an error about something that has this version, which is not supported. It names
    /// the remedy.
    pub fn unsupported_text(self) -> String {
        let (oldest, newest) = (Self::OLDEST, Self::newest());
        if self < oldest {
            return format!(
                "has cluster version {self} of an unreleased build, and this program needs at least {oldest}; export the data with that build"
            );
        }
        format!(
            "has cluster version {self}, but this program supports only up to {newest}; use a newer release"
        )
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A format or rule that the first release lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Indexes of the words in texts, and the queries that search them.
    WordSearch,
    /// A function that a client calls with an idempotency key runs on the partition that stores
    /// its outcome.
    FunctionOutcomes,
    /// The `Idempotency-Key` of an HTTP request does not depend on the timestamps in the request.
    TimelessRequestKeys,
    /// `authorize` decides about the nested calls that are made for a client, and `allow.as_class`
    /// lists the exceptions.
    NestedAuthorization,
    /// Reads report when their fields expire, and events report a change of that time.
    ExpiringReads,
    /// The catalog records the JWT issuer whose subjects are the ids of users.
    FirstIssuer,
    /// A deployment checks that the new code accepts the waiting timers and messages.
    MessageTrial,
    /// A partition stores when an object was erased, and drops the messages that were sent to the
    /// object before that time.
    ErasureTimes,
    /// The catalog records when the last backup and the last segment of an archive were stored.
    BackupTimes,
    /// The catalog records the names of purged classes.
    PurgedNames,
    /// Each host keeps the rights of a team's class when a key for all classes deploys the class.
    KeptTeams,
    /// The catalog records whether the last change of a class was a rollback.
    LastRollback,
    /// Copies of objects: a write can skip the triggers, and a listing of fields counts the timers.
    ObjectCopies,
    /// State migrations and rollbacks need consent to lose stored values, and restores accept what
    /// a method can store.
    StoredValueChecks,
    /// The expiry of a field belongs to its value and needs no timer of its own, and the lifetime
    /// of an object follows the deployed setting.
    ValueExpiry,
    /// Leaders remember what a run has read, so that transactions and readers are serializable.
    ReadSessions,
    /// Indexes in which no two objects have the same values.
    UniqueIndexes,
    /// The catalog records that the cluster was restored or recovered, and its `ETag`s then contain
    /// the new id of the cluster.
    RecoveredEtags,
    /// A forward step of a clock that no majority confirms does not make stored outcomes expire.
    ExpiryLag,
    /// An index has rules for its fields, so that it has the values and the order that methods see.
    IndexRules,
    /// A deployment refuses a type that accepts fewer values than the type of the stored values.
    NarrowerTypes,
    /// Queries with `in`, `ids`, filters, offsets, aggregates and included objects. An event tells
    /// which indexed values its object has lost.
    QueryOperators,
    /// The call of a method can have a precondition.
    ConditionalCalls,
    /// A manifest selects the interface of its class, and declares what only components could.
    ManifestExports,
    /// A component imports the methods of other classes as typed functions.
    TypedCalls,
    /// A deployment or rollback names each incompatible change that it accepts.
    AcceptedChanges,
    /// The status of a host has its reclaimable disk space and its old message backlogs.
    StorageStatus,
    /// A message reaches another partition of the same Raft group with the entry that sends it.
    DirectMessages,
    /// A host writes many objects for one request, and reads the pages of an export.
    BulkTransfers,
}

impl Feature {
    /// The first version that has it.
    pub const fn since(self) -> ClusterVersion {
        match self {
            Self::WordSearch => ClusterVersion(32),
            Self::FunctionOutcomes
            | Self::TimelessRequestKeys
            | Self::ValueExpiry
            | Self::ReadSessions
            | Self::UniqueIndexes
            | Self::NestedAuthorization
            | Self::ExpiringReads
            | Self::FirstIssuer
            | Self::StoredValueChecks
            | Self::BackupTimes
            | Self::PurgedNames
            | Self::KeptTeams
            | Self::LastRollback
            | Self::ObjectCopies
            | Self::MessageTrial
            | Self::RecoveredEtags
            | Self::ExpiryLag
            | Self::IndexRules
            | Self::NarrowerTypes
            | Self::QueryOperators
            | Self::ConditionalCalls
            | Self::ManifestExports
            | Self::TypedCalls
            | Self::AcceptedChanges
            | Self::StorageStatus
            | Self::DirectMessages
            | Self::BulkTransfers
            | Self::ErasureTimes => ClusterVersion(33),
        }
    }
}

const _: () = assert!(ClusterVersion::NEWEST.0 <= u8::MAX as u32);
