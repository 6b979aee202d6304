//! End-to-end tests of the real binary. A folder is one feature. Each of its files tests one
//! invariant, which its first comment states.
//!
//! `scripts/test --test e2e NAME` builds the binary and runs a part.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests fail by panicking"
)]

mod access;
mod accidents;
mod backups;
mod calls;
mod classes;
mod cli;
mod components;
mod console;
mod documentation;
mod durable;
mod end_users;
mod grpc;
mod guest_http;
mod guest_languages;
mod isolation;
mod limits;
mod messaging;
mod objects;
mod observability;
mod processes;
mod protocols;
mod streams;
