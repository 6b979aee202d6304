//! Rejects promotions and configurations of code that can reach more than their caller.
//!
//! The check is part of the log entry. A host that checked before it proposes could miss a deployment of another key.

use oprc_types::access::Scopes;
use oprc_types::error::Problem;

use super::state::{CatalogState, ClassEntry};
use crate::storage::records::{CatalogChange, CatalogCommand};

/// Checks the versions that a command promotes or configures against the scopes of its caller.
///
/// # Errors
/// `denied`, with the missing scope.
pub(super) fn check_reach(state: &CatalogState, change: &CatalogChange) -> Result<(), Problem> {
    let (class, scopes, concerns_current) = match &change.command {
        Some(CatalogCommand::Promote(promote)) => (&promote.class, &promote.scopes, false),
        Some(CatalogCommand::ChangeConfig(config)) => (&config.class, &config.scopes, true),
        _ => return Ok(()),
    };
    // hosts of older versions apply the command without this check
    if scopes.is_empty() || !change.limits_callers() {
        return Ok(());
    }
    let Some(current) = state.classes.get(class).and_then(ClassEntry::current) else {
        return Ok(()); // the command itself reports this
    };
    let scopes = Scopes::from_words(scopes.iter().map(String::as_str));
    if concerns_current {
        current.check_reach(&scopes)?;
    }
    let canary = current.canary.as_ref();
    canary.map_or(Ok(()), |canary| canary.class.check_reach(&scopes))
}
