//! Tests of the gateway with a fake host in the same process. They cover its HTTP interface and how
//! it calls the cluster. The tests in `tests/e2e` cover the same interface with real hosts.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod amplification;
mod async_invocations;
mod audit;
mod calls;
mod class_config;
mod class_http;
mod class_suspension;
mod classes;
mod cluster;
mod consistency;
mod console;
mod deploys;
mod events;
mod fake_host;
mod fields;
mod grpc;
mod http;
mod limits;
mod listings;
mod logs;
mod multiple_hosts;
mod objects;
mod retries;
mod shutdown;
mod test_gateway;
mod throughput;
mod unread_requests;
