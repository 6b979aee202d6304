//! The hosts of a cluster, and which of them stores and leads each group.

pub(crate) mod automatic_split;
pub(crate) mod bootstrap;
pub(crate) mod clock;
pub(crate) mod controller;
pub(crate) mod leadership_drain;
pub(crate) mod load_monitor;
pub(crate) mod load_statistics;
pub(crate) mod peers;
pub(crate) mod placement;
pub(crate) mod shared_logs;
pub(crate) mod stall_monitor;
pub(crate) mod wrong_clock_handover;
