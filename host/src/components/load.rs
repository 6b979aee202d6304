//! Loads a component that this host or another one stores.

use std::sync::Arc;

use oprc_odgm::Odgm;
use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, Digest};
use oprc_wasm::{LoadPurpose, LoadedComponent, Runtime};

use crate::components::fetch::ComponentFetcher;

/// Loads a component for `class`, and fetches it from another host if this one does not store it.
///
/// # Errors
/// `not-found` if the cluster has no other host, `unavailable` if no host provides it, `invalid-component` if it cannot run.
pub(crate) async fn load_component(
    odgm: &Odgm,
    runtime: &Runtime,
    fetcher: &ComponentFetcher,
    digest: &Digest,
    class: &ClassName,
    team: Option<Team>,
    purpose: LoadPurpose,
) -> Result<Arc<LoadedComponent>, Problem> {
    match runtime.load(digest, class, team, purpose).await {
        // in a cluster of one host the component is lost, and a retry would not help
        Err(problem)
            if problem.kind() == Code::NotFound && odgm.catalog().view().nodes.len() > 1 =>
        {
            fetcher.fetch(*digest, None).await?;
            runtime.load(digest, class, team, purpose).await
        }
        loaded => loaded,
    }
}

/// Maps `not-found` for the component of a deployed class to `internal`, because the caller named an existing class.
pub(crate) fn component_missing(problem: Problem) -> Problem {
    if problem.kind() != Code::NotFound {
        return problem;
    }
    Problem::new(Code::Internal, problem.detail)
        .with_execution(Execution::NotRun)
        .hint("deploy the class again")
}
