//! Implements `wasi:keyvalue` and Spin's key-value store. A bucket is an object, and each key is
//! the key of a field.
//!
//! The package has two versions with different types, and components use both. An interface has
//! only the conversion of its types; [`open_bucket`] does the work.

mod data_access;
mod draft;
mod draft2;
mod open_bucket;
mod spin;
mod spin_async;

use oprc_types::error::{Code, Problem};
use wasmtime::component::{HasSelf, Linker};

use super::bindings::{keyvalue, keyvalue_draft, spin_key_value, spin_key_value_async};
use crate::instance::StoreData;

/// The problems of an operation that changed nothing, because the guest may not do it.
const REJECTIONS: [Code; 5] = [
    Code::Invalid,
    Code::PayloadTooLarge,
    Code::WriteLimit,
    Code::Suspended,
    Code::DiskFull,
];

/// The result of an import. The outer one fails if the call ends the turn.
type ImportResult<T, E> = wasmtime::Result<Result<T, E>>;

/// Why the host rejected an operation. The guest gets it as the error type of its version.
struct RejectedOperation(String);

/// Adds the interfaces of both versions, and Spin's.
pub(crate) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    if linker.engine().get_concurrency_support() {
        spin_key_value_async::Imports::add_to_linker::<_, HasSelf<StoreData>>(linker, |data| data)?;
    }
    spin_key_value::Imports::add_to_linker::<_, HasSelf<StoreData>>(linker, |data| data)?;
    keyvalue_draft::Imports::add_to_linker::<_, HasSelf<StoreData>>(linker, |data| data)?;
    keyvalue::Imports::add_to_linker::<_, HasSelf<StoreData>>(linker, |data| data)
}

/// Converts the result of an operation. The guest can handle the errors that it has caused; others
/// end the turn.
fn for_guest<T, E: From<RejectedOperation>>(result: Result<T, Problem>) -> ImportResult<T, E> {
    let problem = match result {
        Ok(value) => return Ok(Ok(value)),
        Err(problem) => problem,
    };
    if !REJECTIONS.contains(&problem.kind()) {
        return Err(problem.into());
    }
    let Problem { detail, hint, .. } = problem;
    let separator = if hint.is_empty() { "" } else { "; " };
    Ok(Err(RejectedOperation(detail + separator + &hint).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guest_gets_its_own_mistakes_and_no_failures_of_the_host() {
        let rejected = |code| {
            let problem = Problem::new(code, "what").hint("why");
            for_guest::<(), RejectedOperation>(Err(problem))
                .map(|result| result.unwrap_err().0)
                .map_err(|error| error.downcast_ref::<Problem>().unwrap().clone())
        };
        for code in [Code::Invalid, Code::PayloadTooLarge, Code::WriteLimit] {
            assert_eq!(rejected(code).ok().as_deref(), Some("what; why"));
        }
        for code in [Code::Internal, Code::Overloaded, Code::Conflict] {
            assert_eq!(
                rejected(code).err().map(|problem| problem.kind()),
                Some(code)
            );
        }
    }
}
