//! Applies the limits of the pool to the components of a host that has no pool.
//!
//! The limits bound what an instance allocates. They must also be the same on all hosts, because
//! one host checks a deployment for the whole cluster. Only a pool can check them all, and only for
//! code that was compiled for a pool. So the compiler compiles the component once more, without the
//! instructions of its functions: the limits do not depend on them, and they take most of the time.

use wasmparser::{Parser, Payload};
use wasmtime::component::Component;
use wasmtime::error::Context as _;

use super::invalid_component::EXCEEDS_A_LIMIT;
use crate::engine_config::new_checking_engine;

/// Checks a valid component.
///
/// # Errors
/// The limit that the component exceeds.
pub(super) fn check(component: &[u8], is_async: bool) -> wasmtime::Result<()> {
    let engine = new_checking_engine(component.len(), is_async)?;
    let checked = Component::from_binary(&engine, &without_instructions(component)?);
    checked.map(drop).context(EXCEEDS_A_LIMIT)
}

/// Returns a copy in which each function traps at once. All sizes stay the same.
fn without_instructions(component: &[u8]) -> wasmtime::Result<Vec<u8>> {
    let mut copy = component.to_vec();
    for payload in Parser::new(0).parse_all(component) {
        if let Payload::CodeSectionEntry(body) = payload? {
            // The first zero declares no locals, and the others are the instruction `unreachable`.
            // The last byte is the instruction `end`.
            let bytes = body.range();
            copy[bytes.start as usize..bytes.end as usize - 1].fill(0);
        }
    }
    Ok(copy)
}
