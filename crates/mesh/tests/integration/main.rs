//! Tests of the mesh with real Zenoh sessions on loopback.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod common;
mod contract;
mod datagrams;
mod directory;
mod events;
mod flow_control;
mod local_network;
mod quic;
mod reconnection;
mod router;
mod secret;
