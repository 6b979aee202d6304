//! Listings and queries that read all partitions of a class, for gateways and for guests.
//!
//! The [`coordinator`] runs a query, within a read [`session`] that makes its result consistent.
//! [`query_hosts`] is its way to the hosts.
//! [`query_fan_out`] sends one request of a query for each group. [`merged_pages`] fetches the
//! pages that [`listing_merge`] needs, and [`query_count`] adds up counts.

mod coordinator;
mod listing_merge;
mod merged_pages;
mod query_count;
mod query_fan_out;
mod query_hosts;
mod session;

pub use coordinator::{Found, Outcome, PlannedQuery};
pub use listing_merge::ListingItem;
pub use merged_pages::{ItemPage, PARALLEL_QUERIES_MAX, PartialAnswer, Staleness, merge_pages};
pub use query_count::Total;
pub use query_fan_out::{QueryAnswer, find_page, partition_sets, read_partitions, read_set};
pub use query_hosts::{Isolation, QueryHosts, end_sessions, in_own_session};
pub use session::{Contention, Session, new_session_id};
