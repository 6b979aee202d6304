//! Exports the spans of a server to an OpenTelemetry collector, by OTLP over gRPC.
//!
//! Calls do not wait for the export: finished spans go into the bounded queue of the SDK's batch processor, whose thread sends
//! them. When the collector is unavailable or slow, spans are dropped.

mod export;
mod failure_log;

pub(crate) use export::export_during;
