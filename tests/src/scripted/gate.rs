//! An HTTP server at which a test holds methods between two of their steps.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper::Response;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::{Call, Reply, eventually};

/// Delays its responses while it is closed, and counts the requests. Each run of a method sends its
/// own request, so the count also shows retries.
pub struct Gate {
    pub(super) address: SocketAddr,
    arrivals: Arc<AtomicUsize>,
    is_open: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Gate {
    /// Starts an open gate.
    ///
    /// # Panics
    /// If it cannot bind a port.
    pub async fn new() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await;
        let listener = listener.expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let arrivals = Arc::<AtomicUsize>::default();
        let is_open = watch::Sender::new(true);

        let (counter, opening) = (arrivals.clone(), is_open.subscribe());
        let service = service_fn(move |_| {
            counter.fetch_add(1, Ordering::SeqCst);
            let mut opening = opening.clone();
            async move {
                drop(opening.wait_for(|is_open| *is_open).await);
                Ok::<_, Infallible>(Response::new(String::new()))
            }
        });
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let stream = TokioIo::new(stream);
                tokio::spawn(http1::Builder::new().serve_connection(stream, service.clone()));
            }
        });
        Self {
            address,
            arrivals,
            is_open,
            task,
        }
    }

    /// The step that waits until the gate is open.
    pub fn wait(&self) -> Value {
        json!(["wait", self.address.to_string()])
    }

    /// The number of requests since the last [`Self::hold`] or [`Self::hold_all`] began.
    pub fn arrivals(&self) -> usize {
        self.arrivals.load(Ordering::SeqCst)
    }

    /// Sends `call`, holds its method at the gate during `meanwhile`, and returns its response.
    pub async fn hold(&self, call: Call, meanwhile: impl Future<Output = ()>) -> Reply {
        self.hold_all(vec![call], meanwhile).await.remove(0)
    }

    /// Like [`Self::hold`]. `meanwhile` begins when all methods are at the gate.
    ///
    /// # Panics
    /// If a call ends before that.
    pub async fn hold_all(
        &self,
        calls: Vec<Call>,
        meanwhile: impl Future<Output = ()>,
    ) -> Vec<Reply> {
        self.is_open.send_replace(false);
        self.arrivals.store(0, Ordering::SeqCst);
        let expected = calls.len();
        let replies = futures::future::join_all(calls.into_iter().map(|call| async {
            let reply = call.send().await;
            assert!(self.arrivals() >= expected, "before the gate: {reply:?}");
            reply
        }));
        let opening = async {
            eventually("the methods are at the gate", || async {
                (self.arrivals() >= expected).then_some(())
            })
            .await;
            meanwhile.await;
            self.is_open.send_replace(true);
        };
        tokio::join!(replies, Box::pin(opening)).0
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.task.abort();
    }
}
