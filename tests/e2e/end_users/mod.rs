//! The people who use an application: what they reach with their own tokens, and what not.

mod authorize;
mod fixture;
mod identity;
mod reach;
