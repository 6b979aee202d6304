//! Tells a developer that a page has sent no token. Its calls skip `authorize`, so they succeed
//! where those of its users will fail.

use std::collections::HashSet;

use oprc_types::catalog::CatalogView;
use oprc_types::id::ClassName;
use parking_lot::Mutex;

use super::jwt::MADE_UP_USER_PREFIX;

/// The classes for which the warning was given.
#[derive(Default)]
pub(crate) struct UncheckedPages(Mutex<HashSet<ClassName>>);

impl UncheckedPages {
    /// Warns of the first such call of each class that has `authorize`.
    pub(crate) fn note_call(&self, catalog: &CatalogView, class: &ClassName) {
        let deployed = catalog.class(class.as_str());
        if deployed.is_some_and(|deployed| deployed.settings.has_authorize)
            && self.0.lock().insert(class.clone())
        {
            tracing::warn!(
                "a page calls {class} without a token, so it may do everything and `authorize` is \
                 not asked; to act as a user, give it the token {MADE_UP_USER_PREFIX}NAME"
            );
        }
    }
}
