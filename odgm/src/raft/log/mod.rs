//! The log of one Raft group: openraft's log storage over the host's log database, with the newest
//! entries in memory, and the pins that keep entries from being purged.

mod archive_pin;
mod entry_cache;
#[cfg(test)]
mod entry_cache_tests;
mod group_log;
pub(crate) mod log_codec;
#[cfg(test)]
pub(crate) mod log_codec_tests;
mod log_pins;
mod log_reader;
mod log_sizes;
mod log_store;
pub(crate) mod split_log_start;

pub(crate) use self::archive_pin::ArchivePin;
pub(crate) use self::group_log::GroupLog;
#[cfg(test)]
pub(crate) use self::log_codec::{decode_entry, encode_entry, log_id, vote, vote_record};
pub(crate) use self::log_pins::LogPins;
pub(crate) use self::log_sizes::largest_log;
pub(crate) use self::log_store::LogStore;
