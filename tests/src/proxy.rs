//! A TCP proxy that a test can cut, stall or delay: the network between two processes.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// What the proxy buffers in each direction of a connection.
const CHUNKS_IN_TRANSIT_MAX: usize = 64;

/// A running proxy. Dropping it closes all its connections.
pub struct Proxy {
    /// The port that it listens on.
    pub port: u16,
    state: watch::Sender<State>,
    task: JoinHandle<()>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct State {
    /// The port to which new connections go.
    target: u16,
    /// Connections of earlier generations are closed.
    generation: u64,
    /// For each direction, whether bytes are delayed, also on new connections. Connections stay
    /// open.
    stalled: [bool; 2],
    /// New connections are refused.
    closed: bool,
    /// The time that bytes need in each direction.
    delay: Duration,
}

/// A direction of the traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// From the client of the proxy to its target.
    There,
    /// Back.
    Back,
}

impl Proxy {
    /// Listens, and forwards to `target` on this machine.
    ///
    /// # Panics
    /// If there is no port to listen on.
    pub async fn to(target: u16) -> Self {
        let port = crate::free_port();
        let listener = TcpListener::bind(("127.0.0.1", port))
            .await
            .expect("the port is free");
        let state = watch::Sender::new(State {
            target,
            ..State::default()
        });
        let seen = state.subscribe();
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let seen = seen.clone();
                if !seen.borrow().closed {
                    tokio::spawn(forward(client, seen));
                }
            }
        });
        Self { port, state, task }
    }

    /// Forwards new connections to another port, as a load balancer does after a failure.
    pub fn switch_to(&self, target: u16) {
        self.state.send_modify(|state| state.target = target);
    }

    /// Closes every connection. New ones are accepted.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.generation += 1);
    }

    /// Closes every connection, and closes new ones at once, until [`Proxy::heal`].
    pub fn close(&self) {
        self.state.send_modify(|state| {
            *state = State {
                generation: state.generation + 1,
                closed: true,
                ..*state
            }
        });
    }

    /// Holds back all bytes, until [`Proxy::heal`].
    pub fn stall(&self) {
        self.state.send_modify(|state| state.stalled = [true; 2]);
    }

    /// Holds back the bytes of one direction, or lets them flow.
    pub fn hold(&self, flow: Flow, held: bool) {
        self.state
            .send_modify(|state| state.stalled[flow as usize] = held);
    }

    /// Adds this time to each round trip, until [`Proxy::heal`].
    pub fn delay(&self, round_trip: Duration) {
        self.state.send_modify(|state| state.delay = round_trip / 2);
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.state.send_modify(|state| {
            *state = State {
                target: state.target,
                generation: state.generation,
                ..State::default()
            }
        });
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.close();
        self.task.abort();
    }
}

async fn forward(client: TcpStream, state: watch::Receiver<State>) {
    let target = state.borrow().target;
    let Ok(server) = TcpStream::connect(("127.0.0.1", target)).await else {
        return;
    };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let generation = state.borrow().generation;
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    let mut cut = state.clone();
    tokio::select! {
        // A cut drops the bytes that were held back, also if the proxy heals at once.
        biased;
        _ = cut.wait_for(|state| state.generation > generation) => {}
        () = pump(from_client, to_server, Flow::There, generation, state.clone()) => {}
        () = pump(from_server, to_client, Flow::Back, generation, state) => {}
    }
}

async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    flow: Flow,
    generation: u64,
    mut state: watch::Receiver<State>,
) {
    let (sender, mut in_transit) = mpsc::channel(CHUNKS_IN_TRANSIT_MAX);
    let delay = state.clone();
    let read = async move {
        let mut chunk = vec![0; 16 * 1024];
        while let Ok(read @ 1..) = from.read(&mut chunk).await {
            let due = Instant::now() + delay.borrow().delay;
            let _ = sender.send((due, chunk[..read].to_vec())).await;
        }
        drop(sender);
        // the connection ends when the last chunk is written
        std::future::pending::<()>().await;
    };
    let write = async {
        while let Some((due, chunk)) = in_transit.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            // What was held must not pass if the connection is cut and the proxy healed at once.
            if state
                .wait_for(|state| !state.stalled[flow as usize] && state.generation == generation)
                .await
                .is_err()
                || to.write_all(&chunk).await.is_err()
            {
                return;
            }
        }
    };
    tokio::select! {
        () = read => {}
        () = write => {}
    }
}

/// How long a peer takes to detect a silent link, plus a margin.
pub const LINK_LEASE: Duration = Duration::from_secs(4);
