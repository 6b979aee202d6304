//! Builds a request, and reads or prints its response: a document, the pages of a listing, or a
//! stream of events.

use std::future::Future;
use std::mem;
use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt as _;
use oprc_gateway::documents::Listing;
use oprc_types::limits::{MIB, PAGE_ITEMS_MAX};
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Method, RequestBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::sleep;

use super::http_client::{Client, RESPONSE_TIMEOUT, Response, parse_json};
use super::sse::{self, ChunkError, Event};
use crate::arguments::consistency::Consistency;
use crate::failure::{Failure, Result, innermost};
use crate::terminal::{message, output};

pub(crate) const JSON: &str = "application/json";

pub(crate) const OCTETS: &str = "application/octet-stream";

/// Pause before a reconnection.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// Number of items that [`Request::list`] prints.
const SHOWN_ITEMS_MAX: usize = 1_000;

/// A listing reads no further page after this many bytes. A dead letter can have 16 MiB.
const SHOWN_BYTES_MAX: usize = 64 * MIB;

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A request to the API, which can be sent several times.
#[must_use]
pub(crate) struct Request<'c> {
    client: &'c Client,
    builder: RequestBuilder,
    accept: &'static str,
    timeout: Duration,
}

impl Client {
    /// A request to `/api/v1/` and `path`, whose segments are percent-encoded here. It accepts
    /// JSON.
    pub(crate) fn request(&self, method: Method, path: &[&str]) -> Request<'_> {
        Request {
            client: self,
            builder: self.builder(method, path),
            accept: JSON,
            timeout: RESPONSE_TIMEOUT,
        }
    }

    pub(crate) fn get(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::GET, path)
    }

    pub(crate) fn post(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::POST, path)
    }

    pub(crate) fn delete(&self, path: &[&str]) -> Request<'_> {
        self.request(Method::DELETE, path)
    }

    /// Prints what was done, unless the output is JSON.
    pub(crate) fn report(&self, text: &str) -> Result<()> {
        if self.prints_json {
            return Ok(());
        }
        output::line(text)
    }

    /// Prints a result in the format that the user has chosen.
    pub(crate) fn print(&self, document: &impl Serialize, text: &str) -> Result<()> {
        if self.prints_json {
            return output::json(document);
        }
        output::line(text)
    }

    /// Prints a response: unchanged as JSON, or as the text that `text` makes of it.
    pub(crate) fn show<T: DeserializeOwned>(
        &self,
        response: &Response,
        text: impl FnOnce(T) -> String,
    ) -> Result<()> {
        if self.prints_json {
            return output::json_text(&response.body);
        }
        output::line(&text(parse_json(&response.body)?))
    }

    /// Prints a remark on standard error, unless a program reads it.
    pub(crate) fn note(&self, text: &str) {
        if !self.prints_json {
            message::print(text);
        }
    }

    /// Prints the possible age of a stale read on standard error.
    pub(crate) fn note_staleness(&self, consistency: Option<Consistency>, response: &Response) {
        match response.header("oprc-stale-ms") {
            _ if consistency != Some(Consistency::Stale) => {}
            Some(ms) => self.note(&format!("at most {ms} ms behind")),
            None => self.note("behind by an unknown time"),
        }
    }
}

impl Request<'_> {
    /// Adds a query parameter for each value, so none for `None`.
    pub(crate) fn query(mut self, name: &str, values: impl IntoIterator<Item: ToString>) -> Self {
        for value in values {
            self.builder = self.builder.query(&[(name, value.to_string())]);
        }
        self
    }

    /// Adds the query parameter `name=true` if `is_set`.
    pub(crate) fn switch(self, name: &str, is_set: bool) -> Self {
        self.query(name, is_set.then_some(true))
    }

    /// Adds a header if it has a value.
    pub(crate) fn header(mut self, name: &str, value: Option<impl ToString>) -> Self {
        if let Some(value) = value {
            self.builder = self.builder.header(name, value.to_string().as_bytes());
        }
        self
    }

    pub(crate) fn json(mut self, body: &impl Serialize) -> Self {
        self.builder = self.builder.json(body);
        self
    }

    pub(crate) fn body(mut self, media_type: &str, body: Bytes) -> Self {
        self.builder = self.builder.header(CONTENT_TYPE, media_type).body(body);
        self
    }

    pub(crate) fn accept(self, accept: &'static str) -> Self {
        Self { accept, ..self }
    }

    pub(crate) fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    fn build(&self) -> Result<RequestBuilder> {
        // No body is a stream here, so only a builder with an error cannot be copied.
        let invalid = || Failure::usage("an argument has characters that HTTP does not allow");
        let builder = self.builder.try_clone().ok_or_else(invalid)?;
        Ok(builder.header(ACCEPT, self.accept))
    }

    /// Sends the request as `complete` changes it, and reads the whole response.
    pub(crate) async fn send_with(
        &self,
        complete: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response> {
        let build = || Ok(complete(self.build()?.timeout(self.timeout)));
        self.client.read(self.client.open(build).await?).await
    }

    /// Sends the request and reads the whole response.
    ///
    /// # Errors
    /// There is no connection, or the server answers with a problem.
    pub(crate) async fn send(&self) -> Result<Response> {
        self.send_with(|request| request).await
    }

    /// Sends the request and parses the response.
    pub(crate) async fn read<T: DeserializeOwned>(&self) -> Result<T> {
        parse_json(&self.send().await?.body)
    }

    /// Sends the request and prints the response, as [`Client::show`] does.
    pub(crate) async fn show<T: DeserializeOwned>(
        &self,
        text: impl FnOnce(T) -> String,
    ) -> Result<()> {
        self.client.show(&self.send().await?, text)
    }

    /// Reads the pages of a listing from `cursor` on, until there are `items_max` items or
    /// [`SHOWN_BYTES_MAX`] bytes.
    pub(crate) async fn items<T: DeserializeOwned>(
        &self,
        cursor: Option<String>,
        items_max: usize,
    ) -> Result<Listing<T>> {
        let mut items = Vec::new();
        let mut next = cursor;
        let mut bytes = 0;
        loop {
            let limit = (items_max - items.len()).min(PAGE_ITEMS_MAX).to_string();
            let query = [("limit", Some(limit)), ("cursor", next)];
            let body = self.send_with(|request| request.query(&query)).await?.body;
            let page: Listing<T> = parse_json(&body)?;
            bytes += body.len();
            items.extend(page.items);
            next = page.next;
            if next.is_none() || items.len() >= items_max || bytes >= SHOWN_BYTES_MAX {
                return Ok(Listing { items, next });
            }
        }
    }

    /// Prints the first items of a listing: as JSON, or as the text that `table` makes of them.
    /// `name` is the plural of an item.
    pub(crate) async fn list<T: DeserializeOwned + Serialize>(
        &self,
        name: &str,
        table: impl FnOnce(Vec<T>) -> String,
    ) -> Result<()> {
        let page = self.items(None, SHOWN_ITEMS_MAX).await?;
        if self.client.prints_json {
            return output::json(&page);
        }
        let note = format!(
            "there are more {name}; these are the first {}",
            page.items.len()
        );
        output::line(&table(page.items))?;
        if page.next.is_some() {
            message::print(&note);
        }
        Ok(())
    }
}

/// Passes the events of a stream to `receive` until that returns true, and connects again after an
/// interruption.
///
/// The argument of `request` says whether the stream was open before. `on_open` is called when the
/// server has accepted the first request. `consequence` ends the message about an interruption.
///
/// # Errors
/// The first request fails, a later one fails for good, or `receive` fails.
pub(crate) async fn follow_events<'c>(
    request: impl Fn(bool) -> Request<'c>,
    on_open: impl Fn(),
    consequence: &str,
    mut receive: impl FnMut(Event) -> Result<bool>,
) -> Result<()> {
    let mut was_open = false;
    loop {
        // without the second type, the server would report a transient error as an empty stream
        let request = request(was_open).accept("text/event-stream, application/problem+json");
        match request.client.for_streams()?.open(|| request.build()).await {
            Ok(response) => {
                if !mem::replace(&mut was_open, true) {
                    on_open();
                }
                match read_events(response, &mut receive).await? {
                    Some(reason) => message::print(&format!("{reason}; {consequence}")),
                    None => return Ok(()),
                }
            }
            Err(failure) if was_open && failure.is_transient() => {
                message::print(&format!("{failure}; trying again"));
            }
            Err(failure) => return Err(failure),
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

/// Reads the events of one connection. Returns why it was interrupted, or `None` if the receiver
/// has all that it wants.
async fn read_events(
    response: reqwest::Response,
    mut receive: impl FnMut(Event) -> Result<bool>,
) -> Result<Option<String>> {
    let mut events = pin!(sse::events(response.bytes_stream()));
    while let Some(event) = events.next().await {
        let mut event = match event {
            Ok(event) => event,
            Err(sse_stream::Error::Body(error))
                if matches!(error.downcast_ref(), Some(ChunkError::Connection(_))) =>
            {
                let cause = innermost(&*error);
                return Ok(Some(format!("the connection broke ({cause})")));
            }
            Err(error) => return Err(Failure::unexpected(innermost(&error))),
        };
        if event.name == "end" {
            let end: Value = parse_json(event.data.as_bytes())?;
            let detail = end["detail"].as_str().unwrap_or_default();
            return Ok(Some(format!("the server ended the stream: {detail}")));
        }
        // Of the events that a later server adds, only the position counts.
        if !["", "gap"].contains(&event.name.as_str()) {
            event.data.clear();
        }
        if receive(event)? {
            return Ok(None);
        }
    }
    Ok(Some("the stream ended".into()))
}

/// Repeats a request while it fails for a passing reason, for up to `time` after its first failure.
pub(crate) async fn retried<T, F: Future<Output = Result<T>>>(
    time: Duration,
    is_passing: fn(&Failure) -> bool,
    request: impl Fn() -> F,
) -> Result<T> {
    let mut result = request().await;
    let end = Instant::now() + time;
    while result.as_ref().is_err_and(is_passing) && Instant::now() < end {
        sleep(RETRY_PAUSE).await;
        result = request().await;
    }
    result
}
