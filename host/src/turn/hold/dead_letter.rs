//! The dead letter of a turn that is released. It is part of the commit that ends the hold, and lists the turn's effects.

use bytes::Bytes;
use oprc_odgm::{Message, MessageEffects, ReleasedCall, SettleAction, shortened_problem};
use oprc_types::error::Problem;
use oprc_types::limits::RELEASED_ARGUMENTS_BYTES_MAX;
use oprc_types::wire::{TurnEffects, WaitingCaller};

use crate::turn::request::MethodCall;
use crate::turn::snapshot::TurnSnapshot;

/// Adds the dead letter to the commit of a turn whose call fails with `problem`. If `messages` makes a dead letter of the turn's
/// message already, that one lists the effects.
pub(in crate::turn) fn add_dead_letter(
    messages: &mut MessageEffects,
    snapshot: &TurnSnapshot,
    call: &MethodCall<'_>,
    problem: &Problem,
    effects: TurnEffects,
) {
    if let Some(settle) = &mut messages.settle
        && settle.action() == SettleAction::Dead
    {
        settle.effects = Some(effects);
        return;
    }
    let invoke = call.invoke;
    let WaitingCaller {
        class: from_class,
        object,
        ..
    } = invoke.chain.last().cloned().unwrap_or_default();
    let mut call = Message {
        id: invoke.invocation.clone(),
        from_class,
        from_object: object.unwrap_or_default(),
        class: snapshot.class.as_str().to_owned(),
        object: snapshot.object.as_str().to_owned(),
        method: call.method.as_str().to_owned(),
        payload: kept_arguments(&invoke.payload),
        form: invoke.form,
        sent_ms: invoke
            .age
            .map_or_else(|| snapshot.now_ms(), |age| age.begun_ms),
        ..Message::default()
    };
    let location = &snapshot.location;
    call.class_number = Some(location.class);
    messages.released = Some(Box::new(ReleasedCall {
        call,
        problem: shortened_problem(problem),
        effects,
    }));
}

/// The commit is written also on a full disk, and nothing runs with these arguments. So large ones are left out.
fn kept_arguments(arguments: &Bytes) -> Bytes {
    if arguments.len() <= RELEASED_ARGUMENTS_BYTES_MAX {
        arguments.clone()
    } else {
        Bytes::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_arguments_are_left_out() {
        let kept = |bytes| kept_arguments(&vec![0; bytes].into()).len();
        assert_eq!(
            kept(RELEASED_ARGUMENTS_BYTES_MAX),
            RELEASED_ARGUMENTS_BYTES_MAX
        );
        assert_eq!(kept(RELEASED_ARGUMENTS_BYTES_MAX + 1), 0);
    }
}
