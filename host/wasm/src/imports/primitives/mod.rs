//! Implements `oprc:primitives` with the crate `oprc_primitives`. An interface has only the
//! conversion of its types; [`compute`] decides where the work runs, and what it costs.

mod collation;
mod compression;
mod compute;
mod crypto;
#[cfg(test)]
mod tests;
