//! Queries of code that a deployment has replaced while it runs. Such code must not read state that
//! was upgraded for its successor.

use std::sync::Arc;

use oprc_types::catalog::{CatalogView, Class, UPGRADE_METHOD};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_wasm::CallContext;

use crate::components::class_registry::replaced;
use crate::grid::object_client::ObjectClient;
use crate::problems::given_up;

/// Checks that the running code can query `class`.
///
/// # Errors
/// If the class has a state version that the code cannot know: `stale-class` if the call can run
/// again with the new code, otherwise `conflict`. `invalid` in the upgrade hook of the class, which
/// the query would wait for.
pub(super) fn check_query(
    client: &ObjectClient,
    call: &CallContext,
    class: &ClassName,
    can_retry: bool,
) -> Result<(), Problem> {
    if call.method.as_str() == UPGRADE_METHOD && call.class == *class {
        let detail = format!("the upgrade hook of {class} cannot query its own class");
        return Err(Problem::new(Code::Invalid, detail)
            .hint("make the query in a method, and send that a message from the hook"));
    }
    if !is_replaced(&client.catalog(), call) {
        return Ok(());
    }

    let own = client.stored_versions(&call.class);
    if !is_upgraded_since(&client.stored_versions(class), &own, call.class_version) {
        return Ok(());
    }
    if can_retry {
        return Err(replaced());
    }
    Err(given_up(&format!(
        "the call queries {class}, whose state version was raised during the call"
    )))
}

/// Whether the class of a call is deployed, but no longer in the version that runs.
pub(super) fn is_replaced(catalog: &CatalogView, call: &CallContext) -> bool {
    let class = catalog.class(call.class.as_str());
    class.is_some_and(|class| class.variants().all(|it| it.version != call.class_version))
}

/// Whether the `queried` class has raised its state version with or after the deployment that
/// replaced `version` of the `own` class. Both are lists of versions, oldest first.
fn is_upgraded_since(queried: &[Arc<Class>], own: &[Arc<Class>], version: u64) -> bool {
    let Some(successor) = own.iter().find(|class| class.version > version) else {
        return false;
    };
    let known = queried
        .iter()
        .rfind(|class| class.revision < successor.revision);
    known
        .zip(queried.last())
        .is_some_and(|(known, current)| current.state_version() > known.state_version().max(1))
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::StateShape;

    use super::*;

    /// Versions from 1, each with its revision and its state version.
    fn history(versions: &[(u64, u32)]) -> Vec<Arc<Class>> {
        let class = |(version, &(revision, state)): (u64, &(u64, u32))| Class {
            version,
            revision,
            state: Some(StateShape::new(state, "{}".into()).unwrap()),
            ..Class::default()
        };
        (1..).zip(versions).map(class).map(Arc::new).collect()
    }

    #[test]
    fn only_an_upgrade_from_the_replacement_on_counts() {
        let own = history(&[(10, 1), (20, 1)]);
        let is_upgraded = |queried: &[(u64, u32)]| is_upgraded_since(&history(queried), &own, 1);
        assert!(is_upgraded(&[(10, 1), (20, 2)]));
        assert!(is_upgraded(&[(10, 1), (20, 2), (30, 2)]));
        assert!(!is_upgraded(&[(10, 1), (15, 2), (20, 2)]));
        assert!(!is_upgraded(&[(10, 1)]));
    }
}
