//! Checks that a class may send the messages of its turn and its triggers. A refused message fails the turn.

use oprc_types::catalog::{Class, ClassAccess, ClassUse};
use oprc_types::error::Problem;
use oprc_wasm::GuestMessage;

use super::problems::purged;
use super::snapshot::TurnSnapshot;

/// Checks the messages that an object of `class` sends, against the rules of both the sender and each receiver.
///
/// # Errors
/// `denied` for a message that the class may not send; `conflict` if the class was purged, and another one has its name.
pub(super) fn check_receivers(
    class: &Class,
    snapshot: &TurnSnapshot,
    messages: &[GuestMessage],
) -> Result<(), Problem> {
    let unlimited = ClassAccess::default();
    let access = class.settings.access.as_ref().unwrap_or(&unlimited);
    let catalog = snapshot.location.catalog();
    let from = &snapshot.class;
    for sent in messages {
        // Access rules go by names, so a purged class must not get the rights of the next class with its name.
        let named = catalog.class(from.as_str());
        if sent.class != *from && named.is_some_and(|named| named.id != class.id) {
            return Err(purged());
        }
        catalog.check_use(from, access, &sent.class, ClassUse::Call)?;
        catalog.check_public_for(
            from,
            access,
            &sent.class,
            sent.object.as_ref(),
            &sent.method,
        )?;
    }
    Ok(())
}
