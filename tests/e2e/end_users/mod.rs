//! The people who use an application: what they reach with their own tokens, and what not.

mod authorize;
mod client;
mod closed_by_default;
mod connections;
mod deletion;
mod erasure;
mod errors;
mod exposure;
mod fixture;
mod greedy_user;
mod identity;
mod issuers;
mod leases;
mod live_benchmark;
mod live_crowds;
mod live_faults;
mod live_methods;
mod messages;
mod nested_calls;
mod plain_components;
mod reach;
mod scripted_rooms;
mod sign_in;
mod stranger;
mod task_output;
mod visitors;
