//! `oprc bench`: measures the rate and the latency of requests to a running server. The comparisons in `tests/bench` use it as their
//! load generator, also for other systems.

mod connection;
mod endpoint;
mod load;
mod measure;
mod processor_time;
mod random_requests;
mod report;
mod run;

pub(crate) use run::run;
