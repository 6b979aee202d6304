//! Limits the code of a deployed class to what the caller that deploys it may reach.

use oprc_types::catalog::{ClassSettings, MissingScope};
use oprc_types::id::ClassName;

use super::caller::Caller;
use crate::error::Result;

impl Caller {
    /// Checks that the caller may reach everything that the manifest allows to the class, and
    /// limits the class to what the caller can reach.
    ///
    /// # Errors
    /// `denied`, with the name of the missing scope.
    pub(crate) fn limit_deployment(
        &self,
        class: &ClassName,
        settings: &mut ClassSettings,
    ) -> Result<()> {
        settings
            .limit_to(&self.scopes, class)
            .map_err(|MissingScope(scope)| self.missing_scope(&scope))
    }

    /// The scopes that a version must not exceed if the caller restores, promotes or configures it;
    /// empty if the caller can deploy any class.
    pub(crate) fn deployment_scopes(&self) -> Vec<String> {
        if self.scopes.class_reach().is_none() {
            Vec::new()
        } else {
            self.scopes.words()
        }
    }
}
