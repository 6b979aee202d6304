//! Metrics for Prometheus, in the `OpenMetrics` text format. Each part of a process is a
//! [`MetricSource`]; a [`MetricsPage`] combines them.
//!
//! Recording must be cheap compared to a call, and memory must not grow with names that clients
//! invent. So counters and [`Histogram`]s are plain atomics. Metrics by class and method
//! ([`CallMetrics`]) exist only for what the catalog contains, up to a limit. State such as queue
//! lengths is read when a page is requested.

mod call_history;
mod call_metrics;
mod cardinality_limit;
mod counter;
mod encoder;
mod histogram;
mod method_metrics;
mod method_registry;
mod page;

pub use self::call_metrics::{CallMetricNames, CallMetrics};
pub use self::cardinality_limit::{OVERFLOW, SERIES_LIMITS, SeriesLimits};
pub use self::counter::Counter;
pub use self::encoder::{Encoder, MetricSource};
pub use self::histogram::{Buckets, COUNTS, Histogram, SECONDS, SIZES};
pub use self::method_metrics::OutcomeCounters;
pub use self::page::{CONTENT_TYPE, MetricsPage, PageError};
