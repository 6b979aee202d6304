//! The people who use an application: what they reach with their own tokens, and what not.

mod authorize;
mod client;
mod connections;
mod deletion;
mod erasure;
mod errors;
mod exposure;
mod fixture;
mod identity;
mod live_benchmark;
mod live_methods;
mod plain_components;
mod reach;
mod scripted_rooms;
mod sign_in;
mod stranger;
mod task_output;
