//! The options in the query of a deployment.

use oprc_types::catalog::CANARY_PERCENT_MAX;
use oprc_types::error::excerpt;
use oprc_types::wire::ClassDeployment;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::error::{ApiError, Result};

/// Options of a deployment that are not part of the manifest.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent options of a query"
)]
pub(crate) struct DeployOptions {
    /// A change to deploy although it would be refused, by its name in the hint of the refusal,
    /// such as `Counter.reset:removed`; can be repeated.
    pub(super) accept: Vec<String>,
    /// Allow all changes that break existing callers. Prefer `accept`, which allows only one.
    pub(super) force: bool,
    /// A field whose stored values may be lost or misread, as `CLASS.FIELD`; can be repeated.
    lose_state: Vec<String>,
    /// Deploy even if waiting workflows would pause in the new code.
    pub(super) pause_workflows: bool,
    /// Deploy even if the new code would reject waiting timers or messages.
    pub(super) fail_messages: bool,
    /// Refuse a deployment that cannot be rolled back. Otherwise its result has a warning.
    pub(super) reversible: bool,
    /// With a key for all classes: take the classes from their team, and give them access to all
    /// classes. Otherwise a class of a team keeps its rights.
    pub(super) unconfine: bool,
    /// Deploy as a canary for this percentage of objects.
    #[param(minimum = 1, maximum = 99)]
    pub(super) canary: Option<u32>,
    /// Only check the deployment, and return what it would change.
    pub(super) dry_run: bool,
}

impl DeployOptions {
    /// Passes each value of `lose_state` to its class. Fails with `invalid` if there is none.
    pub(super) fn add_consents(&self, classes: &mut [ClassDeployment]) -> Result<()> {
        for consent in &self.lose_state {
            let (name, field) = consent.split_once('.').unwrap_or_default();
            let Some(class) = classes.iter_mut().find(|it| it.class == name) else {
                let detail = format!(
                    "lose_state = {:?} names no class of this deployment",
                    excerpt(consent)
                );
                return Err(ApiError::invalid(detail).hint("name a field as CLASS.FIELD"));
            };
            class.lose_state.push(field.to_owned());
        }
        Ok(())
    }

    /// Fails with `invalid` unless the percentage of a canary is in its range.
    pub(super) fn check(&self) -> Result<()> {
        let is_invalid = |percent: &u32| !(1..=CANARY_PERCENT_MAX).contains(percent);
        let Some(percent) = self.canary.filter(is_invalid) else {
            return Ok(());
        };
        let detail = format!(
            "canary = {percent} is not allowed; it may be 1 to {CANARY_PERCENT_MAX} percent"
        );
        let hint = "to end a canary, or to promote it, use POST /deployments/rollback or \
                    /deployments/promote (oprc class rollback, oprc class promote)";
        Err(ApiError::invalid(detail).hint(hint))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::query;

    #[test]
    fn flags_are_true_or_false() {
        let options = query::<DeployOptions>("force=true&dry_run=false").unwrap();
        assert!(options.force && !options.dry_run);
        for text in ["force=1", "force", "dry_run=1"] {
            assert!(query::<DeployOptions>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn canary_is_a_whole_percentage() {
        let share = |text| {
            let options = query::<DeployOptions>(text)?;
            options.check().map(|()| options.canary)
        };
        assert_eq!(share("").unwrap(), None);
        assert_eq!(share("canary=1").unwrap(), Some(1));
        assert_eq!(share("canary=99&force=true").unwrap(), Some(99));
        for text in [
            "canary=0",
            "canary=100",
            "canary=10%25",
            "canary=0.5",
            "canary=4294967297",
        ] {
            assert!(share(text).is_err(), "{text}");
        }
    }
}
