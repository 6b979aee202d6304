//! What a class stores on one host, and its limits there.

use crate::limits::MIB_U64;

/// What a class stores in all partitions on one host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ClassStorage {
    /// Size of its objects, messages, timers, dead letters and outcomes, before compression.
    #[prost(message, required, tag = "1")]
    pub bytes: Quota,
    /// Number of waiting messages from the class, and of waiting asynchronous calls of it.
    #[prost(message, required, tag = "2")]
    pub backlog: Quota,
    /// Number of outcomes under the keys of clients.
    #[prost(message, required, tag = "3")]
    pub outcomes: Quota,
}

/// An amount and its limit.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Quota {
    /// The amount.
    #[prost(uint64, tag = "1")]
    pub used: u64,
    /// From this amount on, the host refuses what would add to it.
    #[prost(uint64, tag = "2")]
    pub limit: u64,
}

/// Names a field of [`ClassStorage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StorageLimit {
    /// [`ClassStorage::bytes`]
    Bytes,
    /// [`ClassStorage::backlog`]
    Backlog,
    /// [`ClassStorage::outcomes`]
    Outcomes,
}

impl Quota {
    /// Whether the host refuses more.
    pub const fn is_reached(self) -> bool {
        self.used >= self.limit
    }
}

impl ClassStorage {
    /// One of its fields.
    pub const fn of(self, limit: StorageLimit) -> Quota {
        match limit {
            StorageLimit::Bytes => self.bytes,
            StorageLimit::Backlog => self.backlog,
            StorageLimit::Outcomes => self.outcomes,
        }
    }

    /// The limits that the class has reached.
    pub fn reached(self) -> impl Iterator<Item = StorageLimit> {
        let all = [
            StorageLimit::Bytes,
            StorageLimit::Backlog,
            StorageLimit::Outcomes,
        ];
        all.into_iter()
            .filter(move |limit| self.of(*limit).is_reached())
    }

    /// The amount and the limit, as the rest of a sentence that begins with the class.
    pub fn describe(self, which: StorageLimit) -> String {
        let Quota { used, limit } = self.of(which);
        match which {
            StorageLimit::Bytes => format!(
                "stores {} MiB, and its quota is {} MiB",
                used / MIB_U64,
                limit / MIB_U64
            ),
            StorageLimit::Backlog => {
                format!("has a backlog of {used} messages and calls, and its limit is {limit}")
            }
            StorageLimit::Outcomes => {
                format!("stores the outcomes of {used} calls with keys, and its limit is {limit}")
            }
        }
    }
}

impl StorageLimit {
    /// What to do when a class has reached this limit.
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Bytes => {
                "delete data of the class, raise its `storage_mib`, or give the host more disk space"
            }
            Self::Backlog => {
                "wait, raise `backlog_max`, or delete the messages with `oprc work purge CLASS --queued`"
            }
            Self::Outcomes => "wait, raise `outcomes_max`, or lower `idempotency_retention_hours`",
        }
    }
}
