//! The names of the deployed classes, and suggestions after a typing error.

use std::time::Duration;

use oprc_gateway::documents::{ClassSummary, Listing};
use tokio::time::timeout;

use super::http_client::Client;
use crate::failure::{Failure, Result};

/// The context is optional: the error is printed without it after this time.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The subject of operations on partitions, which concern no class.
const CLUSTER_SUBJECT: &str = "cluster";

fn most_similar(name: &str, candidates: Vec<String>) -> Option<String> {
    if candidates.iter().any(|candidate| candidate == name) {
        return None;
    }
    let distance = |candidate: &String| {
        strsim::damerau_levenshtein(&candidate.to_lowercase(), &name.to_lowercase())
    };
    let distance_max = 1 + name.len() / 4;
    candidates
        .into_iter()
        .filter(|candidate| distance(candidate) <= distance_max)
        .min_by_key(distance)
}

/// The names of all deployed classes that the client can see.
pub(crate) async fn class_names(client: &Client) -> Result<Vec<String>> {
    let classes: Listing<ClassSummary> = client.get(&["classes"]).items(None, usize::MAX).await?;
    Ok(classes.items.into_iter().map(|item| item.class).collect())
}

/// Adds the class that was probably meant to a problem of the server. JSON output gets the server's
/// document unchanged.
pub(crate) async fn with_suggestion(mut failure: Failure, client: &Client) -> Failure {
    if let Failure::Problem(problem) = &mut failure
        && !client.prints_json
        && problem.member("code") == "not-found"
        && problem.member("subject") != CLUSTER_SUBJECT
        && let Ok(Ok(names)) = timeout(TIMEOUT, class_names(client)).await
    {
        problem.similar_class = most_similar(problem.subject().class, names);
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let suggest = |name: &str, classes: &[&str]| {
            most_similar(
                name,
                classes.iter().map(|&class| class.to_owned()).collect(),
            )
        };
        assert_eq!(
            suggest("stock", &["Order", "Stock"]).as_deref(),
            Some("Stock")
        );
        assert_eq!(
            suggest("Conuter", &["Order", "Counter"]).as_deref(),
            Some("Counter")
        );
        assert_eq!(suggest("Counter", &["Counter", "Counters"]), None);
        assert_eq!(suggest("Audit", &["Order", "Stock"]), None);
    }
}
