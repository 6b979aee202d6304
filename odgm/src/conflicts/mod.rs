//! The conflict table of a Raft group. It makes transactions serializable with their queries, and
//! gives readers of several objects a consistent state. The validation is optimistic, in the order
//! of `FaRM` (Dragojević et al., "No compromises", SOSP 2015): publish writes, validate reads,
//! commit. The [`table`] has three parts:
//!
//! - The **write log** has the footprints of the entries that were applied since the oldest open
//!   read. The applier appends to it before it stores an entry.
//! - An [`intent`] is a write that is not applied yet. Each commit is an intent from its submission
//!   until its outcome is final.
//! - A [`session`] has what one run has read in this group, with the position in the write log at
//!   which it has read that.
//!
//! A session is valid if no later footprint and no intent of another run overlaps its reads.
//!
//! **Within one group,** a commit is validated and queued under the table's mutex. So the order of
//! the log is a serial order, and each snapshot of the group is a consistent state.
//!
//! **Across groups,** a transaction first publishes its writes in each group, and then validates
//! its reads in each group. Its place in the serial order is between these two steps, and thus
//! before its entries. Such an intent is called *serialized*. A snapshot is consistent only for the
//! reads that do not overlap a serialized intent.
//!
//! The table is in the leader's memory only. A new leader knows no session, so it validates none.
//! The intents of the old leader are either applied by then, or stopped by the term fence, or
//! stored in the object locks of prepared transactions.

mod intent;
mod session;
mod table;

pub(crate) use self::intent::IntentWrite;
pub use self::intent::{Intent, IntentKind, IntentOwner, PreparedDecoder};
pub use self::session::{Read, ReadView};
pub use self::table::IntentGuard;
pub(crate) use self::table::{ConflictTable, GroupLocks, Verdict};
