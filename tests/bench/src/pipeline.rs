//! Pipelined load: each client has a WebSocket with a fixed number of calls in flight. The id of a
//! call is the number of its slot, and each reply frees a slot for the next call.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use futures::{FutureExt as _, SinkExt as _, StreamExt as _};
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::args::BenchArgs;
use crate::connection::READ_TIMEOUT;
use crate::load::{RunLimit, Sample, Target};

/// The library fills its buffer with zeros before each read, so a large one costs time.
const READ_BUFFER_BYTES: usize = 16 * 1024;

type Socket = WebSocketStream<TcpStream>;
type Failure = Box<dyn Error + Send + Sync>;

#[derive(Deserialize)]
struct Reply<'a> {
    id: &'a str,
    error: Option<Problem>,
}

#[derive(Deserialize)]
struct Problem {
    status: u16,
}

/// Connects the clients to the first server, and sends calls until one of the limits is reached.
/// The requests of `target` are the members `call` of the messages.
pub(super) async fn run(
    args: &BenchArgs,
    target: &Target,
    clients: u32,
    time: Duration,
    requests: u64,
) -> Result<Sample, String> {
    let sockets = try_join_all((0..clients).map(|_| connect(args, target)))
        .await
        .map_err(|error| format!("cannot open a WebSocket: {error}"))?;

    let slots = usize::from(args.pipeline.unwrap_or(1));
    let limit = Arc::new(RunLimit::new(time, requests));
    let tasks = sockets.into_iter().map(|socket| {
        tokio::spawn(send_calls(
            socket,
            target.clone(),
            slots,
            Arc::clone(&limit),
        ))
    });
    let samples = try_join_all(tasks)
        .await
        .map_err(|error| format!("a client failed: {error}"))?;

    let mut all = Sample::new()?;
    for sample in samples {
        all.add_parallel(sample.map_err(|error| format!("a WebSocket failed: {error}"))?);
    }
    Ok(all)
}

async fn connect(args: &BenchArgs, target: &Target) -> Result<Socket, Failure> {
    let stream = TcpStream::connect(target.route.address()).await?;
    stream.set_nodelay(true)?;

    let server = &args.server[0];
    let prefix = server.path().trim_end_matches('/');
    let url = format!("ws://{}{prefix}/api/v1/ws", server.authority());
    let mut request = ClientRequestBuilder::new(url.parse()?).with_sub_protocol("oprc.v1");
    if let Some(key) = &args.key {
        request = request.with_header("authorization", format!("Bearer {}", key.trim()));
    }

    let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER_BYTES);
    let (socket, _) = client_async_with_config(request, stream, Some(config)).await?;
    Ok(socket)
}

async fn send_calls(
    mut socket: Socket,
    target: Target,
    slots: usize,
    limit: Arc<RunLimit>,
) -> Result<Sample, Failure> {
    let mut sample = Sample::new()?;
    let mut next = rand::random_range(0..target.requests.len());
    let mut free: Vec<usize> = (0..slots).collect();
    let begin = Instant::now();
    let mut sent_at = vec![begin; slots];

    loop {
        let now = Instant::now();
        while let Some(slot) = free.pop_if(|_| limit.begin_request(now)) {
            let call = std::str::from_utf8(&target.requests[next])?;
            let text = format!(r#"{{"id":"{slot}","call":{call}}}"#);
            socket.feed(Message::text(text)).await?;
            sent_at[slot] = now;
            next = (next + 1) % target.requests.len();
        }
        if free.len() == slots {
            sample.elapsed = now - begin;
            return Ok(sample);
        }

        if let Message::Text(text) = receive(&mut socket).await? {
            let unexpected = || format!("unexpected message: {text}");
            let reply: Reply<'_> = serde_json::from_str(&text).map_err(|_| unexpected())?;
            let slot: usize = reply.id.parse()?;
            let latency = sent_at.get(slot).ok_or_else(unexpected)?.elapsed();

            let status = reply.error.map_or(200, |problem| problem.status);
            sample.count(latency, status, text.as_bytes());
            free.push(slot);
        }
    }
}

/// Returns the next message. Buffered calls are written only before it has to wait, so the calls
/// that follow a batch of replies leave together.
async fn receive(socket: &mut Socket) -> Result<Message, Failure> {
    if let Some(message) = socket.next().now_or_never().flatten() {
        return Ok(message?);
    }

    socket.flush().await?;
    let message = tokio::time::timeout(READ_TIMEOUT, socket.next()).await?;
    Ok(message.ok_or("the server closed the connection")??)
}
