//! The metrics of a host's object grid.
//!
//! There may be thousands of groups. So most metrics are sums over the host or over each grid, and
//! only a limited number of partitions and classes has series of its own.

mod class_storage;
mod groups;
mod host;
