//! What the function with the mark `#[http]` can take and return.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use super::server::{ServerRequest, ServerResponse};

/// The parameter of a handler.
#[diagnostic::on_unimplemented(
    message = "an HTTP handler cannot take `{Self}`",
    note = "it takes `oprc::http::ServerRequest` or `http::Request<oprc::http::Body>`",
    note = "`http::Request` needs `features = [\"http\"]` for oprc-sdk in Cargo.toml"
)]
pub trait HandlerRequest {
    /// Converts the request that the host has passed.
    fn from_server(request: ServerRequest) -> Self;
}

/// The result of a handler.
#[diagnostic::on_unimplemented(
    message = "an HTTP handler cannot return `{Self}`",
    note = "it returns `oprc::http::ServerResponse` or `http::Response`",
    note = "`http::Response` needs `features = [\"http\"]` for oprc-sdk in Cargo.toml"
)]
pub trait HandlerResponse {
    /// Converts it to the response that the host gets.
    fn into_server(self) -> ServerResponse;
}

impl HandlerRequest for ServerRequest {
    fn from_server(request: ServerRequest) -> Self {
        request
    }
}

impl HandlerResponse for ServerResponse {
    fn into_server(self) -> ServerResponse {
        self
    }
}

/// Records that a future wants to be polled again.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs a future to its end.
///
/// # Panics
/// If the future waits without having been woken. A component has no other thread that could wake
/// it later, and all functions of the SDK block.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(woken.clone());
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        assert!(
            woken.0.swap(false, Ordering::Relaxed),
            "the HTTP handler waits for a future that nothing can wake; a component has no async \
             runtime, so use blocking functions such as `std::thread::sleep`"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};

    use super::*;

    #[test]
    fn future_that_yields_is_polled_again() {
        let mut polls = 0;
        let yielding = poll_fn(|context| {
            polls += 1;
            context.waker().wake_by_ref();
            if polls < 3 {
                Poll::Pending
            } else {
                Poll::Ready(polls)
            }
        });
        assert_eq!(block_on(yielding), 3);
    }

    #[test]
    #[should_panic(expected = "nothing can wake")]
    fn future_that_waits_for_ever_fails() {
        block_on(pending::<()>());
    }
}
