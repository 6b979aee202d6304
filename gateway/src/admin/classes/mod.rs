//! Deployed classes: their descriptions, configuration, statistics and suspensions.

pub(crate) mod activity;
pub(crate) mod catalog;
pub(crate) mod config;
pub(crate) mod documents;
pub(crate) mod exposure;
pub(crate) mod indexes;
pub(crate) mod statistics;
pub(crate) mod suspension;
