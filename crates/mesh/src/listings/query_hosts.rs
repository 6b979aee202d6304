//! The hosts as the coordinator of a query reaches them, and the sessions that it has there.

use std::mem::take;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::wire::{EndSession, QueryCount, QueryObjects, QueryPage, SessionMode, Validation};
use tokio::time::Instant;

use super::session::{Contention, Session, new_session_id};

/// The way from a coordinator to the hosts of partitions.
pub trait QueryHosts: Sync {
    /// The error of a request.
    type Error: From<Problem> + Send;

    /// Reads a page in the group of `partition`.
    fn page(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryPage, Self::Error>>;

    /// Counts in the group of `partition`.
    fn count(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryCount, Self::Error>>;

    /// Ends a session in one group. Returns whether its leader has found the reads valid.
    fn end_session(&self, request: EndSession) -> BoxFuture<'_, bool>;

    /// The newest catalog that this process knows.
    fn catalog(&self) -> Arc<CatalogView>;

    /// The code of an error.
    fn code(error: &Self::Error) -> Code;
}

/// What makes some reads see one consistent state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// They need not.
    None,
    /// A single request needs no session, so they try without one first.
    ProbablyOneRequest,
    /// A session, which is validated at the end.
    Session,
}

/// Repeats `read`, each time with a new session, until all its reads are from one consistent state.
///
/// # Errors
/// Those of `read`; `deadline`.
pub async fn in_own_session<H, T, F>(
    hosts: &H,
    isolation: Isolation,
    deadline: Instant,
    read: impl Fn(Option<Arc<Session>>) -> F,
) -> Result<T, H::Error>
where
    H: QueryHosts,
    F: Future<Output = Result<T, H::Error>>,
{
    let mut is_single = isolation == Isolation::ProbablyOneRequest;
    let mut contention = Contention::default();
    loop {
        let session = (isolation != Isolation::None).then(|| {
            let left = deadline.saturating_duration_since(Instant::now());
            let mut request = contention.reader_session(left.as_millis() as u64);
            request.id = new_session_id();
            if is_single {
                request.set_mode(SessionMode::Single);
            }
            Arc::new(Session::new(request))
        });
        let found = read(session.clone()).await;
        let Some(session) = session else {
            return found;
        };
        if take(&mut is_single) {
            match found {
                Err(error) if H::code(&error) == Code::Yield => continue,
                found => return found,
            }
        }

        let validation = match found {
            Ok(_) => Validation::Reader,
            Err(_) => Validation::None,
        };
        let ends = session.end(&hosts.catalog(), validation);
        if end_sessions(hosts, ends).await || found.is_err() {
            return found;
        }
        contention.back_off(deadline).await?;
    }
}

/// Sends the requests that end a session, all at once. Returns whether all its reads are valid.
pub async fn end_sessions<H: QueryHosts>(hosts: &H, requests: Vec<EndSession>) -> bool {
    let end = |request: EndSession| async move {
        let has_reads = !request.reads.is_empty();
        hosts.end_session(request).await || !has_reads
    };
    let ended = join_all(requests.into_iter().map(end)).await;
    ended.into_iter().all(|is_valid| is_valid)
}
