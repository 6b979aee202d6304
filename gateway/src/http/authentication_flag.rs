//! Records whether a connection has had a request with valid credentials. Until then, a full gateway may close it.

use hyper::http::request::Parts;
use tokio_util::sync::CancellationToken;

/// The flag of one connection. Requests carry it as an extension until it is set.
#[derive(Debug, Clone, Default)]
pub(crate) struct AuthenticationFlag(CancellationToken);

impl AuthenticationFlag {
    /// Sets the flag of the connection that has received `request`.
    pub(crate) fn set_for(request: &Parts) {
        if let Some(flag) = request.extensions.get::<Self>() {
            flag.set();
        }
    }

    pub(crate) fn set(&self) {
        self.0.cancel();
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Waits for `future`; `None` if the flag is set first.
    pub(crate) async fn run_until_set<F: Future>(&self, future: F) -> Option<F::Output> {
        self.0.run_until_cancelled(future).await
    }
}
