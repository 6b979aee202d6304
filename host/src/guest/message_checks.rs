//! Fails a method that sends a message which its receiver would reject.
//!
//! The check runs when the guest sends, and not at the commit. So the method has no further effects
//! after its mistake. The steps of workflows do not pass here: a rejected step pauses its workflow.

use oprc_types::catalog::{CallTarget, CatalogView, Class, ClassAccess, ClassUse};
use oprc_types::error::Problem;
use oprc_types::wire::PayloadForm;
use oprc_wasm::{GuestMessage, Purpose, ReplyTo};

use crate::commit::outgoing::check_reply_not_public;
use crate::components::receiver_checks::{LaterCall, Receiver, ReceiverChecks};
use crate::turn::replies;
use crate::turn::request::payload_form;
use crate::turn::snapshot::TurnSnapshot;

/// Checks a message of the object of `snapshot`, and the method that would get its reply. A message
/// to a class that is not deployed passes, and waits for that class.
///
/// # Errors
/// Those of [`ReceiverChecks::check`] and [`check_reply_not_public`].
pub(super) fn check_message(
    checks: &ReceiverChecks,
    snapshot: &TurnSnapshot,
    message: &GuestMessage,
) -> Result<(), Problem> {
    let to = Receiver::of(message.object.as_ref());
    let (receiver, reply) = match &message.purpose {
        Purpose::Send => (to, None),
        Purpose::Request(reply) => (to, Some(reply)),
        Purpose::Task(_, reply) => (Receiver::Task(&snapshot.object), reply.as_ref()),
        Purpose::CancelTask(_)
        | Purpose::Signal(..)
        | Purpose::CancelWorkflow(_)
        | Purpose::CancelChild(..) => return Ok(()),
    };
    let catalog = snapshot.location.catalog();
    // The catalog does not have the methods of the versions that a deployment tries.
    let sender = catalog.class(snapshot.class.as_str());
    let is_known = |class: &&Class| class.id == snapshot.location.class && !snapshot.is_trial;
    let Some(sender) = sender.filter(is_known) else {
        return Ok(());
    };

    if let Some(class) = catalog.class(message.class.as_str())
        && may_send(&catalog, sender, snapshot, message)
    {
        let call = LaterCall {
            receiver,
            method: message.method.as_str(),
            payload: &message.payload,
            form: payload_form(&message.payload),
        };
        let checked = checks.check(class, call);
        checked.map_err(|problem| explain(&describe(message), problem))?;
    }

    let Some(ReplyTo::Method(method, _)) = reply else {
        return Ok(());
    };
    let method = catalog.exported_name(&snapshot.class, Some(&snapshot.object), method);
    let serving = sender.serving(CallTarget::Object(&snapshot.object));
    check_reply_not_public(serving, method.as_str())?;
    let call = LaterCall {
        receiver: Receiver::Object(Some(&snapshot.object)),
        method: method.as_str(),
        payload: &replies::example_arguments(),
        form: PayloadForm::Json,
    };
    let checked = checks.check(sender, call);
    checked.map_err(|problem| explain(&format!("the reply to `{method}`"), problem))
}

/// Whether the access rules allow a message. Otherwise the commit refuses the message, and its
/// sender must not learn anything about the methods of the receiver.
fn may_send(
    catalog: &CatalogView,
    sender: &Class,
    snapshot: &TurnSnapshot,
    message: &GuestMessage,
) -> bool {
    let settings = &sender
        .serving(CallTarget::Object(&snapshot.object))
        .settings;
    let unlimited = ClassAccess::default();
    let access = settings.access.as_ref().unwrap_or(&unlimited);
    let (from, to, object) = (&snapshot.class, &message.class, message.object.as_ref());
    let method = catalog.exported_name(to, object, &message.method);
    catalog.check_use(from, access, to, ClassUse::Call).is_ok()
        && catalog
            .check_public_for(from, access, to, object, &method)
            .is_ok()
}

fn describe(message: &GuestMessage) -> String {
    let GuestMessage { class, method, .. } = message;
    match (&message.purpose, &message.object) {
        (Purpose::Task(..), _) => format!("the task `{method}`"),
        (_, Some(object)) => format!("the message to {class}/{object}.{method}"),
        (_, None) => format!("the message to {class}.{method}"),
    }
}

fn explain(subject: &str, problem: Problem) -> Problem {
    Problem {
        detail: format!("{subject} would be rejected: {}", problem.detail),
        ..problem
    }
}
