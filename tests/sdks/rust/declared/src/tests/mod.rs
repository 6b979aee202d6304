mod agreement;
mod handlers;
mod kit;
mod operators;
mod queries;
mod server;
mod stored_values;
mod unit;
mod unit_queries;
mod values;

use std::fmt::Debug;

use oprc::CallError;

/// Returns the code of the problem that a call has ended with.
#[track_caller]
fn code(result: Result<impl Debug, CallError>) -> String {
    match result {
        Err(CallError::Problem { code, .. }) => code,
        other => panic!("{other:?} is no problem"),
    }
}
