//! Further requests after a problem: they find the class that was probably meant.

use std::time::Duration;

use tokio::time::timeout;

use crate::args::{ClientArgs, Format};
use crate::class_names;
use crate::client::Client;
use crate::failure::Failure;
use crate::problem::Problem;

/// The context is optional: the error is printed without it after this time.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The subject of operations on partitions, which concern no class.
const CLUSTER_SUBJECT: &str = "cluster";

/// Adds to a problem of the server what further requests find out. JSON output gets the server's document unchanged.
pub(crate) async fn explain(failure: Failure, args: &ClientArgs) -> Failure {
    match failure {
        Failure::Problem(problem) if args.output == Format::Table => {
            Failure::Problem(Box::new(with_context(*problem, args).await))
        }
        other => other,
    }
}

/// Adds what further requests find out. If they fail, returns the problem unchanged.
async fn with_context(mut problem: Problem, args: &ClientArgs) -> Problem {
    if problem.member("code") == "not-found"
        && problem.member("subject") != CLUSTER_SUBJECT
        && let Ok(client) = Client::new(args)
    {
        let found = timeout(
            TIMEOUT,
            class_names::most_similar_to(&client, problem.subject().class),
        )
        .await;
        problem.similar_class = found.ok().and_then(Result::ok).flatten();
    }
    problem
}
