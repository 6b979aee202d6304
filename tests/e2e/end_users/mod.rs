//! The people who use an application: what they reach with their own tokens, and what not.

mod authorize;
mod client;
mod connections;
mod errors;
mod fixture;
mod identity;
mod live_benchmark;
mod live_methods;
mod reach;
mod sign_in;
mod stranger;
