//! Logs, metrics and traces.

mod logs;
mod logs_follow;
mod metrics;
mod metrics_names;
mod trace_helpers;
mod traces;
mod traces_export;
mod traces_of_sockets;
mod traces_speed;
