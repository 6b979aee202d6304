//! The limits of connections that hyper does not have: their number, and the time for which a
//! client may do nothing.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Version};
use axum::response::Response;
use axum_server::accept::Accept;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use oprc_pool::Reservation;
use oprc_types::id::ClassName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};
use tower::{Service, ServiceExt};

use super::http2_idle::Activity;
use super::sites;
use crate::context::Addresses;
use crate::layers::Layers;

/// Closes a connection beyond the limit, and adds the [`Addresses`] to the requests of any other.
#[derive(Clone)]
pub(super) struct Acceptor {
    pub(super) layers: Arc<Layers>,
    /// The class whose site has this port; `None` for the port of the API.
    pub(super) site: Option<ClassName>,
}

impl Accept<TcpStream, Router> for Acceptor {
    type Stream = Connection;
    type Service = Requests;
    type Future = Ready<io::Result<(Connection, Self::Service)>>;

    fn accept(&self, stream: TcpStream, router: Router) -> Self::Future {
        ready(self.open(stream).map(|(connection, addresses)| {
            let shared = (self.clone(), router, connection.activity.clone());
            (connection, Requests(Arc::new(shared), addresses))
        }))
    }
}

/// Serves the requests of one connection. The server clones it for each, so it has a reference
/// count of its own, which no other thread contends for.
#[derive(Clone)]
pub(super) struct Requests(Arc<(Acceptor, Router, Arc<Activity>)>, Addresses);

impl Service<Request<Incoming>> for Requests {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        let Self(shared, addresses) = self.clone();
        let mut request = request.map(Body::new);
        Box::pin(async move {
            let (Acceptor { layers, site }, router, activity) = &*shared;
            let site = site
                .clone()
                .or_else(|| sites::class_by_host(&layers.state, &request));
            if let Some(class) = site
                && let Err(error) = sites::direct_to(&layers.state.config, &class, &mut request)
            {
                return Ok(error.on("serve", class).into_problem_response());
            }

            let working = (request.version() == Version::HTTP_2).then(|| activity.begin(&request));
            let plain_call = layers.plain_call(&request, addresses);
            let response = if let Some(call) = plain_call {
                layers.serve(call, request).await
            } else {
                request.extensions_mut().insert(addresses);
                router.clone().oneshot(request).await?
            };
            Ok(match working {
                Some(working) => working.end(response),
                None => response,
            })
        })
    }
}

impl Acceptor {
    fn open(&self, stream: TcpStream) -> io::Result<(Connection, Addresses)> {
        let permit = self.layers.state.limits.connections.take(None, 1);
        let permit = permit.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        stream.set_nodelay(true)?;
        // a socket for IPv6 shows IPv4 addresses in another form
        let canonical =
            |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        let peer = canonical(stream.peer_addr()?);
        let addresses = Addresses {
            peer,
            gateway: canonical(stream.local_addr()?),
            client: peer.ip(),
        };
        let timeout = Duration::from_millis(self.layers.state.config.idle_ms);
        let connection = Connection {
            stream,
            timeout,
            stall: None,
            activity: Arc::default(),
            idle_check: Box::pin(sleep(timeout)),
            _permit: permit,
        };
        Ok((connection, addresses))
    }
}

/// A socket that fails if a write makes no progress for `timeout`, or if it has had no [`Activity`]
/// for that long after a GOAWAY. It keeps its permit also as a WebSocket.
pub(super) struct Connection {
    stream: TcpStream,
    timeout: Duration,
    /// Runs while the socket accepts no bytes.
    stall: Option<Pin<Box<Sleep>>>,
    activity: Arc<Activity>,
    idle_check: Pin<Box<Sleep>>,
    _permit: Reservation,
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        while read.is_pending() && self.idle_check.as_mut().poll(cx).is_ready() {
            if self.activity.end_period() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            let next = Instant::now() + self.timeout;
            self.idle_check.as_mut().reset(next);
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        if let Poll::Ready(result) = &written {
            self.activity.record_write(*result.as_ref().unwrap_or(&0));
            self.stall = None;
            return written;
        }
        let timeout = self.timeout;
        let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(timeout)));
        stall
            .as_mut()
            .poll(cx)
            .map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
