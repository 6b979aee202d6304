//! Objects and their fields.
//!
//! An object is in one of two forms:
//!
//! - **Small.** One [record](crate::records::ObjectRecord) has its head and all its fields. A
//!   commit is one put, and a read is one get, or none if the object cache has the record. A new or
//!   replaced object is small if it fits.
//! - **Large.** The record has only the head, and each field has a record of its own under the
//!   head's field generation. A commit costs only what it changes. The object stays large until it
//!   is replaced or deleted, which leaves its fields to the [`garbage_collector`].
//!
//! [`apply`] changes objects and moves them between the forms. The [`reader`] hides the difference.

pub(crate) mod apply;
pub(crate) mod class_snapshot;
pub(crate) mod collections;
#[cfg(test)]
mod collections_tests;
mod committed_state;
pub(crate) mod field_range;
pub(crate) mod field_times;
pub(crate) mod garbage_collector;
#[cfg(test)]
mod large_value_tests;
#[cfg(test)]
mod operation_count_tests;
pub(crate) mod reader;
#[cfg(test)]
mod reader_tests;

pub(crate) use self::committed_state::CommittedState;
