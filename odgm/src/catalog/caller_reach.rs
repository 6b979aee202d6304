//! Rejects promotions and configurations of code that can reach more than their caller, and
//! canaries of another team.
//!
//! The check is part of the log entry. A host that checked before it proposes could miss a
//! deployment of another key.

use oprc_types::access::Scopes;
use oprc_types::error::{Code, Problem};

use super::state::CatalogState;
use crate::catalog::records::{CatalogChange, CatalogCommand, DeployRecord};

/// Checks the versions that a command promotes or configures against the scopes of its caller.
///
/// # Errors
/// `denied`, with the missing scope.
pub(super) fn check_reach(state: &CatalogState, change: &CatalogChange) -> Result<(), Problem> {
    let (class, scopes, concerns_current) = match &change.command {
        Some(CatalogCommand::Promote(promote)) => (&promote.class, &promote.scopes, false),
        Some(CatalogCommand::ChangeConfig(config)) => (&config.class, &config.scopes, true),
        Some(CatalogCommand::Canary(canary)) => {
            return check_team(state, &canary.deploy);
        }
        _ => return Ok(()),
    };
    if scopes.is_empty() {
        return Ok(());
    }
    let Some(current) = state.current(class) else {
        return Ok(()); // the command itself reports this
    };
    let scopes = Scopes::from_words(scopes.iter().map(String::as_str));
    if concerns_current {
        current.check_reach(&scopes)?;
    }
    let canary = current.canary.as_ref();
    canary.map_or(Ok(()), |canary| canary.class.check_reach(&scopes))
}

/// Checks that a team adds a canary only to a version of its own. Access rules take the owner of a
/// class from its current version.
fn check_team(state: &CatalogState, canary: &DeployRecord) -> Result<(), Problem> {
    let team = canary.settings.team();
    let current = state.current(&canary.class);
    match current {
        Some(current) if team.is_some() && team != current.settings.team() => {
            let detail = format!(
                "version {} of class {} belongs to no team or to another one, so this key cannot add a canary",
                current.version, current.name
            );
            Err(Problem::new(Code::Denied, detail)
                .hint("deploy the class with this key and without a canary first"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;
    use crate::catalog::records::{CanaryRecord, PromoteRecord};
    use crate::catalog::test_catalog::TestCatalog;

    #[test]
    fn network_of_a_scope_includes_no_metadata_service() {
        let mut settings = ClassSettings {
            http_origins: vec!["http://100.100.100.200".into()],
            ..ClassSettings::default()
        };
        let deployer = Scopes::from_words(["deploy:A*", "http"]);
        assert!(settings.limit_to(&deployer, &"A".parse().unwrap()).is_ok());
        let of = |digest: &'static str| DeployRecord {
            settings: settings.clone(),
            class: "A".into(),
            digest: digest.into(),
            ..DeployRecord::default()
        };
        let mut catalog = TestCatalog::with_nodes(1);
        catalog.run(&CatalogCommand::Deploy(of("one"))).unwrap();
        let canary = CanaryRecord {
            deploy: of("two"),
            share: 10,
        };
        catalog.run(&CatalogCommand::Canary(canary)).unwrap();
        for (scope, is_allowed) in [
            ("http:100.64.0.0/10", false),
            ("http:100.100.100.200", true),
        ] {
            let promote = PromoteRecord {
                class: "A".into(),
                at_ms: 0,
                scopes: vec!["deploy:A*".into(), scope.into()],
            };
            let change = CatalogCommand::Promote(promote).into();
            let checked = check_reach(&catalog.state, &change);
            assert_eq!(checked.is_ok(), is_allowed, "{scope}");
        }
    }

    #[test]
    fn team_adds_a_canary_only_to_its_own_version() {
        let of = |team: Option<&str>, digest: &'static str| DeployRecord {
            settings: team.map(ClassSettings::of_team).unwrap_or_default(),
            class: "A".into(),
            digest: digest.into(),
            ..DeployRecord::default()
        };
        for (stable, canary, expected) in [
            (None, Some("A*"), Err(Code::Denied)),
            (Some("A"), Some("A*"), Err(Code::Denied)),
            (Some("A*"), Some("A*"), Ok(())),
            (Some("A*"), None, Ok(())),
        ] {
            let mut catalog = TestCatalog::with_nodes(1);
            catalog
                .run(&CatalogCommand::Deploy(of(stable, "one")))
                .unwrap();
            let deploy = of(canary, "two");
            let result = catalog.run(&CatalogCommand::Canary(CanaryRecord { deploy, share: 99 }));
            let result = result.map(drop).map_err(|problem| problem.kind());
            assert_eq!(result, expected, "{canary:?} on {stable:?}");
        }
    }
}
