//! How much space the stored outcomes of a partition may use.
//!
//! Ids are bounded apart for each retention, because a flood of clients' keys, which are stored for hours, must
//! not stop calls without a key. The ids that a load needs are its rate times the retention. A class alone can
//! use 4/5 of a bound:
//!
//! | ids | retention | for one class | rate in each partition, all the time |
//! | --- | --- | --- | --- |
//! | of gateways | 30 s after the deadline: 40 s by default | 4,194,304 | 104,000 calls/s |
//! | of messages | 90 s | 4,194,304 | 46,000 messages/s |
//! | of nested calls | 30 min | 4,194,304 | 2,330 calls/s |
//! | clients' keys, asynchronous calls | 24 h by default | 8,388,608 | 97 calls/s |
//! | the same | 1 h | 8,388,608 | 2,330 calls/s |
//!
//! The first two rates are more than a partition commits. The default grid has 16 partitions, so that
//! clients can use keys for 1,550 calls/s all day, or for 134 million calls a day. An id takes about 150 bytes
//! and twice the length of object id and key. The bound of 512 bytes for each id matters only for long keys.
//!
//! Results are bounded by size. The oldest ones are dropped to make room. Only the results of nested calls are
//! kept for [`NESTED_RESULT_MS_MIN`]: a turn has seen them, and must see the same if it runs again. One class
//! can make nested calls with 0.9 MB of results per second in each partition; results of up to 256 bytes do not count.
//!
//! The **share of a class** is not fixed: a class may use up to four times the space that is free. So one
//! class can use 4/5, two classes 4/9 each and ten classes 4/41 each, and there is always space for a class
//! that has none yet. (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet
//! switches", 1998.) The ids of all classes of a team also have such a share together.
//!
//! The **results of a team** must leave room for its other classes too, because a class drops only its own results. So a class
//! and its team together may use four times the space that is free: 2/3 for one class alone, and less than 4/5 for a team.
//!
//! Bounds and shares are part of the log's meaning. Another value needs a new cluster version.

use oprc_types::limits::MIB_U64;

use crate::storage::records::{OutcomeSpaces, SpaceUsage};

/// A class may use up to this many times the space that is free.
const CLASS_SHARE: u64 = 4;

/// Each team or class has a reserve of 1/64 of the space for nested results: 32 MiB. It can still make nested calls
/// when other teams have filled that space.
pub(super) const NESTED_RESERVE_DIVISOR: u64 = 64;

/// How long the result of a nested call is kept at least. As long as the turn that made the call may run again.
pub(super) const NESTED_RESULT_MS_MIN: u64 = 30 * 60_000;

/// The space that the stored outcomes of a partition may use.
pub(crate) const OUTCOME_BOUNDS: OutcomeSpaces = OutcomeSpaces {
    short_ids: SpaceUsage {
        count: 5 * MIB_U64,
        bytes: 5 * 512 * MIB_U64,
    },
    long_ids: SpaceUsage {
        count: 10 * MIB_U64,
        bytes: 10 * 512 * MIB_U64,
    },
    short_results: SpaceUsage {
        count: u64::MAX,
        bytes: 128 * MIB_U64,
    },
    long_results: SpaceUsage {
        count: u64::MAX,
        bytes: 128 * MIB_U64,
    },
    nested_results: SpaceUsage {
        count: u64::MAX,
        bytes: 2_048 * MIB_U64,
    },
};

/// Whether a class stays within its share when `new` is added. `class` and `total` are what is used of a space
/// with the bound `max`.
pub(super) fn has_room_for(
    new: SpaceUsage,
    class: SpaceUsage,
    total: SpaceUsage,
    max: &SpaceUsage,
) -> bool {
    let class = class.plus(new);
    let total = total.plus(new);
    is_in_share(class.count, total.count, max.count)
        && is_in_share(class.bytes, total.bytes, max.bytes)
}

fn is_in_share(class: u64, total: u64, max: u64) -> bool {
    class <= max.saturating_sub(total).saturating_mul(CLASS_SHARE)
}

/// Whether more than half of a space is used. Up to there, every class is within its share.
pub(super) fn is_half_full(total: &SpaceUsage, max: &SpaceUsage) -> bool {
    total.count > max.count / 2 || total.bytes > max.bytes / 2
}
