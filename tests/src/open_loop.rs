//! Open-loop load: a fixed rate, independent of responses. A closed-loop client slows down with the server, and never
//! overloads it.

#![allow(
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    clippy::float_cmp,
    reason = "figures for people, far from the ends of their types"
)]

use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// The requests, which are sent round robin.
#[derive(Clone)]
pub struct OfferedLoad {
    address: SocketAddr,
    requests: Arc<[Bytes]>,
    idle: Arc<Mutex<Vec<Line>>>,
}

/// The results of one run.
#[derive(Debug, Clone, Default)]
pub struct LoadResult {
    /// Requests that were due.
    pub offered: usize,
    /// The latencies of 2xx responses in microseconds, sorted.
    pub admitted_us: Vec<u64>,
    /// Responses with status 429, and how many of them had no `Retry-After`.
    pub refused: usize,
    /// See [`Self::refused`].
    pub refused_without_word: usize,
    /// Requests with any other response, or without one.
    pub failed: usize,
    /// The description of the first failed request.
    pub complaint: Option<String>,
    /// How late the client sent each request, in microseconds, sorted. The client shares the machine with the server.
    pub behind_us: Vec<u64>,
}

impl OfferedLoad {
    /// POSTs with a JSON body.
    pub fn new(address: SocketAddr, paths: impl IntoIterator<Item = String>, body: &str) -> Self {
        let render = |path: String| {
            let head = format!(
                "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
                body.len()
            );
            Bytes::from(head + body)
        };
        Self {
            address,
            requests: paths.into_iter().map(render).collect(),
            idle: Arc::default(),
        }
    }

    /// The responses per second if each of `clients` sends its next request at once.
    pub async fn closed(&self, clients: usize, time: Duration) -> f64 {
        let begun = Instant::now();
        let mut all = JoinSet::new();
        for client in 0..clients {
            let offer = self.clone();
            all.spawn(async move {
                let mut done = 0_u32;
                let mut at = client * 7;
                while begun.elapsed() < time {
                    done += u32::from(matches!(offer.call(at).await, Ok((200..=299, _))));
                    at += clients;
                }
                done
            });
        }
        let done: u32 = all.join_all().await.into_iter().sum();
        f64::from(done) / begun.elapsed().as_secs_f64()
    }

    /// Sends `per_s` requests per second for `time`, and waits for all responses.
    ///
    /// # Panics
    /// If the task of a request panics.
    pub async fn drive(&self, per_s: f64, time: Duration) -> LoadResult {
        let begun = Instant::now();
        let mut tally = LoadResult::default();
        let mut in_flight = JoinSet::new();
        while begun.elapsed() < time {
            let due = (begun.elapsed().as_secs_f64() * per_s) as usize;
            while tally.offered < due {
                let offer = self.clone();
                let at = tally.offered;
                let should = begun + Duration::from_secs_f64(at as f64 / per_s);
                in_flight.spawn(async move {
                    let sent = Instant::now();
                    let outcome = offer.call(at).await;
                    Completion {
                        outcome,
                        took: sent.elapsed(),
                        behind: sent.saturating_duration_since(should),
                    }
                });
                tally.offered += 1;
            }
            while let Some(done) = in_flight.try_join_next() {
                tally.count(done.expect("no request panics"));
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        while let Some(done) = in_flight.join_next().await {
            tally.count(done.expect("no request panics"));
        }
        tally.admitted_us.sort_unstable();
        tally.behind_us.sort_unstable();
        tally
    }

    /// An idle connection that the server has not closed.
    fn kept(&self) -> Option<Line> {
        let mut idle = self.idle.lock().expect("no holder panics");
        std::iter::from_fn(|| idle.pop()).find(Line::is_open)
    }

    async fn call(&self, at: usize) -> Result<(u16, bool), Error> {
        let mut line = match self.kept() {
            Some(line) => line,
            None => Line::open(self.address).await?,
        };
        let answer = line.call(&self.requests[at % self.requests.len()]).await?;
        self.idle.lock().expect("no holder panics").push(line);
        Ok(answer)
    }
}

/// One request that has ended.
struct Completion {
    outcome: Result<(u16, bool), Error>,
    took: Duration,
    /// How much later than planned it was sent.
    behind: Duration,
}

impl LoadResult {
    fn count(&mut self, completion: Completion) {
        let Completion {
            outcome,
            took,
            behind,
        } = completion;
        self.behind_us.push(behind.as_micros() as u64);
        match outcome {
            Ok((200..=299, _)) => self.admitted_us.push(took.as_micros() as u64),
            Ok((429, word)) => {
                self.refused += 1;
                self.refused_without_word += usize::from(!word);
            }
            other => {
                self.failed += 1;
                self.complaint.get_or_insert_with(|| format!("{other:?}"));
            }
        }
    }
}

/// A percentile of sorted times; 0 if there are none.
pub fn percentile(sorted_us: &[u64], part: f64) -> u64 {
    let at = (sorted_us.len() as f64 * part) as usize;
    sorted_us
        .get(at.min(sorted_us.len().saturating_sub(1)))
        .copied()
        .unwrap_or(0)
}

/// A persistent connection.
struct Line {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Line {
    async fn open(address: SocketAddr) -> Result<Self, Error> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            buffer: Vec::with_capacity(2_048),
        })
    }

    /// Whether the connection can be reused: the server closes connections that were idle for long.
    fn is_open(&self) -> bool {
        matches!(self.stream.try_read(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock)
    }

    /// The status of the response, and whether it has a `Retry-After`.
    async fn call(&mut self, request: &[u8]) -> Result<(u16, bool), Error> {
        self.stream.write_all(request).await?;
        self.buffer.clear();
        let (status, word, end) = loop {
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(Error::new(
                    ErrorKind::UnexpectedEof,
                    "the server closed the connection",
                ));
            }
            if let Some(head) = head(&self.buffer) {
                break head;
            }
        };
        while self.buffer.len() < end {
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(Error::new(
                    ErrorKind::UnexpectedEof,
                    "the server closed the connection",
                ));
            }
        }
        Ok((status, word))
    }
}

/// Status, whether there is a `Retry-After`, and where the response ends; `None` while its head is not whole.
fn head(buffer: &[u8]) -> Option<(u16, bool, usize)> {
    let end = buffer.windows(4).position(|window| window == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&buffer[..end]).to_ascii_lowercase();
    let status = head.get(9..12)?.parse().ok()?;
    let value = |name: &str| {
        head.lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse::<usize>().ok())
    };
    Some((
        status,
        value("retry-after:").is_some(),
        end + 4 + value("content-length:").unwrap_or(0),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_is_parsed_once_complete() {
        let response =
            b"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nContent-Length: 3\r\n\r\nabc";
        assert_eq!(head(response), Some((429, true, response.len())));
        assert_eq!(head(&response[..20]), None);
        assert_eq!(
            head(b"HTTP/1.1 204 No Content\r\n\r\n"),
            Some((204, false, 27))
        );
    }

    #[test]
    fn percentiles_use_the_recorded_values() {
        let times: Vec<u64> = (1..=100).collect();
        assert_eq!(
            [0.0, 0.5, 0.99, 1.0].map(|part| percentile(&times, part)),
            [1, 51, 100, 100]
        );
        assert_eq!(percentile(&[], 0.5), 0);
    }
}
