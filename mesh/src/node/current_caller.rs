//! The client for which a task sends requests. A host divides a team's share of its waiting replies by it.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

/// Random, so that a client cannot choose a name with the number of another. Hosts compare only the numbers of one process.
static NAME_HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

tokio::task_local! {
    static CURRENT_CALLER: u64;
}

/// Runs `calls`. The replies to its requests count for the caller with this name.
pub fn for_caller<F: Future>(name: &str, calls: F) -> impl Future<Output = F::Output> + use<F> {
    CURRENT_CALLER.scope(NAME_HASHER.hash_one(name), calls)
}

/// The value for [`oprc_types::wire::Request::caller`].
pub(crate) fn current_caller() -> u64 {
    CURRENT_CALLER.try_with(|caller| *caller).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_caller_has_its_own_number() {
        let number = |name: &str| for_caller(name, async { current_caller() });
        assert_eq!(number("key:a").await, number("key:a").await);
        assert_ne!(number("key:a").await, number("key:b").await);
        assert_eq!(current_caller(), 0);
    }
}
