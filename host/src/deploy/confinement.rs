//! Keeps the class of a team within its rights when a key for all classes deploys it. Otherwise an
//! administrator who deploys the code of a team would give that code access to all classes.

use oprc_types::catalog::MissingScope;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::ClassDeployment;

use super::context::DeployContext;

/// Gives a class that its deploying key has not limited the limits of its last version, also if
/// the class was removed. Returns a warning for the deployer if the class has got such limits.
///
/// # Errors
/// `denied` if the manifest allows more than the last version may reach.
pub(super) fn keep_confinement(
    host: &DeployContext,
    part: &mut ClassDeployment,
) -> Result<Option<String>, Problem> {
    let class = ClassName::parse(&part.class)?;
    let Some(last) = host.odgm.catalog().stored_versions(&class).pop() else {
        return Ok(None);
    };
    match part.settings.keep_limits_of(&last.settings, &class) {
        Ok(is_limited) => Ok(is_limited.then(|| {
            format!(
                "class {class} belongs to a team and keeps its rights; to give it access to all \
                 classes, deploy with --unconfine (unconfine=true)"
            )
        })),
        Err(MissingScope(scope)) => {
            let detail = format!(
                "class {class} belongs to a team, and its manifest would add the right {scope}"
            );
            let hint = "deploy with a key of the team that has this scope, or give the class \
                        access to all classes with --unconfine (unconfine=true)";
            Err(Problem::not_run(Code::Denied, detail).hint(hint))
        }
    }
}
