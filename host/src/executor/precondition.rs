//! The precondition of a call. A turn checks it after the search for a stored outcome, so the retry
//! of a call that has changed its object still gets the outcome. A refusal stores no outcome, so
//! the client can use its idempotency key again with another precondition.

use oprc_types::catalog::UPGRADE_METHOD;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Purpose;

use crate::commit::external_write::check_precondition;
use crate::components::class_registry::find_class;
use crate::components::receiver_checks::{LaterCall, Receiver, ReceiverChecks};
use crate::turn::request::{MethodCall, TurnSource};
use crate::turn::snapshot::TurnSnapshot;

/// Checks that the object in `snapshot` meets the precondition of a call. A client's request for an
/// upgrade always needs an existing object, because it would otherwise create a deleted one again.
///
/// # Errors
/// `version-mismatch`. As RFC 9110, section 13.2.1 requires, a call that would be rejected anyway
/// gets that error instead: `invalid` for its method or arguments, or `payload-too-large`.
pub(super) fn check_call(
    receivers: &ReceiverChecks,
    call: &MethodCall<'_>,
    snapshot: &TurnSnapshot,
) -> Result<(), Problem> {
    let is_upgrade = call.method.as_str() == UPGRADE_METHOD;
    if is_upgrade && call.source == TurnSource::Caller && snapshot.tag().is_none() {
        let detail = "the object does not exist";
        return Err(Problem::not_run(Code::VersionMismatch, detail).public());
    }
    let Some(Purpose::Conditional(precondition)) = &call.invoke.purpose else {
        return Ok(());
    };
    let Err(mismatch) = check_precondition(Some(precondition), snapshot.tag()) else {
        return Ok(());
    };
    let refused = LaterCall {
        receiver: Receiver::Object(Some(&snapshot.object)),
        method: call.method.as_str(),
        payload: &call.invoke.payload,
        form: call.invoke.form(),
    };
    let catalog = snapshot.location.catalog();
    let class = find_class(&catalog, &snapshot.class)?;
    let rejection = receivers.check(class, refused).err();
    let problem = rejection.filter(|_| !is_upgrade).unwrap_or(mismatch);
    Err(problem.with_execution(Execution::NotRun).public())
}
