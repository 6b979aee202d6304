//! The people who use an application: what they reach with their own tokens, and what not.

mod authorize;
mod connections;
mod errors;
mod exposure;
mod fixture;
