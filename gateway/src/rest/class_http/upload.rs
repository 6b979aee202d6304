//! Uploads: requests to the HTTP handler of a class whose body the gateway forwards while it
//! arrives.
//!
//! The gateway stores only the next piece, so it never repeats an upload. A task of its own serves
//! each one. It outlives a client that disconnects, so that the handler gets an error from its body
//! and can clean up. The handler counts for the caller meanwhile.

use std::pin::pin;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::header::CONTENT_LENGTH;
use bytes::{Bytes, BytesMut};
use futures::stream;
use oprc_pool::Reservation;
use oprc_telemetry::trace::Span;
use oprc_types::access::Action;
use oprc_types::catalog::{CallTarget, ClassLimits};
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;
use oprc_types::limits::{KIB, MIB_U64, REQUEST_BYTES_MAX, UPLOAD_PIECE_BYTES_MAX};
use oprc_types::wire::{
    BeginUpload, Empty, HandleHttp, HttpHeader, HttpResponse, ReadResponseHead, ResponseRest,
    UploadState, WriteUpload,
};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::guard::{HandlerGuard, send};
use super::response::StreamedResponse;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{next_chunk, read_to_end, too_large};

/// Memory of an upload in the gateway: pieces of the request and of the response.
const MEMORY_BYTES: usize = 6 * UPLOAD_PIECE_BYTES_MAX;

/// Returns the size that a body with this `declared` length may have as an upload, or `None` if the
/// gateway has to read it as a whole.
///
/// # Errors
/// Those of [`Context::find_class`].
pub(super) async fn upload_bytes_max(
    context: &Context,
    class: &ClassName,
    request: &HandleHttp,
    declared: Option<u64>,
) -> Result<Option<usize>> {
    // no class has a smaller `payload_kib`; the response to HEAD cannot be streamed
    if declared.is_some_and(|bytes| bytes <= KIB as u64) || !request.can_stream {
        return Ok(None);
    }
    let limits = limits_for(context, class, request).await?;
    let payload_bytes = limits.payload_kib.saturating_mul(KIB as u64);
    if limits.upload_mib == 0 || declared.is_some_and(|bytes| bytes <= payload_bytes) {
        return Ok(None);
    }
    let bytes_max = limits.upload_mib.saturating_mul(MIB_U64).max(payload_bytes);
    let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
    Ok(Some(context.caller.body_bytes_max(bytes_max)))
}

/// Reads a body that is no upload. The host checks its size too, but a visitor does not get the
/// text of the host's errors.
pub(super) async fn read_payload(
    context: &Context,
    class: &ClassName,
    request: &HandleHttp,
    body: Body,
) -> Result<(Bytes, Option<Reservation>)> {
    let hint = "send a smaller body, or set upload_mib in the manifest's [class.limits]";
    let read = read_to_end(context, body, REQUEST_BYTES_MAX).await;
    let (payload, memory) = read.map_err(|error| match error.problem().kind() {
        Code::PayloadTooLarge => error.hint(hint),
        _ => error,
    })?;

    let bytes_max = limits_for(context, class, request).await?.payload_kib as usize * KIB;
    if payload.len() > bytes_max {
        return Err(too_large(bytes_max).hint(hint));
    }
    Ok((payload, memory))
}

/// The limits of the version that serves a request.
async fn limits_for(
    context: &Context,
    class: &ClassName,
    request: &HandleHttp,
) -> Result<ClassLimits> {
    let (_, class) = context.find_class(class).await?;
    Ok(class
        .serving(CallTarget::Function(&request.invocation))
        .settings
        .limits)
}

/// Begins an upload of up to `bytes_max` bytes, and returns the handler's response when it begins.
/// The upload goes on meanwhile.
///
/// # Errors
/// `payload-too-large`, `overloaded`, those of [`next_chunk`], and what the handler fails with.
pub(super) async fn upload(
    handler: HandlerGuard,
    mut request: HandleHttp,
    body: Body,
    bytes_max: usize,
) -> Result<StreamedResponse> {
    let context = handler.context.clone();
    let class = handler.class.clone();
    if let Some(declared) = body.size_hint().exact() {
        if declared > bytes_max as u64 {
            return Err(too_large(bytes_max));
        }
        request.headers.push(HttpHeader {
            name: CONTENT_LENGTH.to_string(),
            value: declared.to_string().into(),
        });
    }
    let limits = &context.state.limits;
    let memory = limits.admit_body(&context.caller, MEMORY_BYTES)?;
    let timeout = Duration::from_millis(context.state.config.body_ms);
    let source = PieceReader {
        body,
        deadline: context.deadline.at.min(Instant::now() + timeout),
        bytes_max,
        bytes: 0,
        buffer: BytesMut::new(),
        has_ended: false,
    };
    let (client, mut parts) = mpsc::channel(1);
    let upload = Upload {
        context: context.clone(),
        class: class.clone(),
        client,
    };
    context.state.spawn(Span::current().within(async move {
        if let Err(error) = Box::pin(upload.run(handler, request, source)).await {
            upload.send(Err(error)).await;
        }
        drop(memory);
    }));

    let Some(ResponsePart::Head(head)) = parts.recv().await.transpose()? else {
        let error = ApiError::new(Code::Internal, "the upload ended without a response");
        return Err(error.execution(Execution::Unknown));
    };
    let rest = stream::try_unfold(parts, |mut parts| async move {
        match parts.recv().await.transpose()? {
            Some(ResponsePart::Data(data)) => Ok(Some((data, parts))),
            Some(ResponsePart::End) => Ok(None),
            Some(ResponsePart::Head(_)) | None => Err(ApiError::malformed_answer()),
        }
    });
    Ok(StreamedResponse::new(context, class, head, rest))
}

/// What the task of an upload sends to the request of its client.
enum ResponsePart {
    Head(HttpResponse),
    Data(Bytes),
    End,
}

type PartResult = Result<ResponsePart>;

/// The task of one upload.
struct Upload {
    context: Context,
    class: ClassName,
    client: mpsc::Sender<PartResult>,
}

impl Upload {
    /// Starts the handler, and forwards both bodies until it has ended.
    async fn run(
        &self,
        mut handler: HandlerGuard,
        request: HandleHttp,
        source: PieceReader,
    ) -> Result<()> {
        // The client of the cluster may try several hosts, because the body is still unread.
        let begin = |revision| {
            BeginUpload(HandleHttp {
                revision,
                ..request.clone()
            })
        };
        let head = handler.start(begin).await?;
        handler.set_rest(head.rest);
        let Some(rest) = head.rest else {
            self.send(Ok(ResponsePart::Head(head))).await;
            return Ok(());
        };
        let forward_request = async {
            if let Err(error) = self.forward_request(rest, source).await {
                // first, so that the client gets the cause and not the handler's reaction to it
                self.send(Err(error.execution(Execution::Unknown))).await;
                // if this is lost, the handler waits for its body until `wall_ms`
                drop(self.write(rest, Bytes::new(), UploadState::Aborted).await);
            }
            self.client.closed().await;
            Ok(())
        };
        tokio::select! {
            result = forward_request => result,
            result = self.forward_response(&mut handler, rest, head) => result,
        }
    }

    /// Sends the client's body to the handler, as far as the handler reads it.
    async fn forward_request(&self, rest: ResponseRest, mut source: PieceReader) -> Result<()> {
        loop {
            let (data, state) = source.next_piece().await?;
            self.context
                .check(Permission::InClass(Action::Call, &self.class))?;
            let mut write = pin!(self.write(rest, data, state));
            // chunks that arrive during a write become one piece
            let written = loop {
                tokio::select! {
                    written = &mut write => break written,
                    read = source.read_chunk(), if source.has_capacity() => read?,
                }
            };
            match written {
                Ok(_) if state == UploadState::Open => {}
                Err(error) if error.problem().kind() != Code::NotFound => return Err(error),
                _ => return Ok(()),
            }
        }
    }

    /// Sends the handler's response to the client. `head` has no status if the handler has not set
    /// one yet.
    async fn forward_response(
        &self,
        handler: &mut HandlerGuard,
        rest: ResponseRest,
        head: HttpResponse,
    ) -> Result<()> {
        let head = match head.status {
            0 => self.read_head(rest).await?,
            _ => head,
        };
        handler.set_rest(head.rest);
        let is_complete = head.rest.is_none();
        self.send(Ok(ResponsePart::Head(head))).await;
        if is_complete {
            return Ok(());
        }
        while let Some(data) = handler.read_piece().await? {
            self.send(Ok(ResponsePart::Data(data))).await;
        }
        self.send(Ok(ResponsePart::End)).await;
        Ok(())
    }

    async fn read_head(&self, rest: ResponseRest) -> Result<HttpResponse> {
        let operation = ReadResponseHead {
            stream: rest.stream,
            class: self.class.as_str().to_owned(),
        };
        match send(&self.context, rest, operation).await {
            Ok(response) => Ok(response),
            // the read has not run, but the handler has
            Err(error) if error.problem().execution() == Execution::NotRun => {
                Err(error.execution(Execution::Unknown))
            }
            Err(error) => Err(error),
        }
    }

    async fn write(&self, rest: ResponseRest, data: Bytes, state: UploadState) -> Result<Empty> {
        let write = WriteUpload {
            stream: rest.stream,
            data,
            state: state.into(),
            class: self.class.as_str().to_owned(),
        };
        send(&self.context, rest, write).await
    }

    /// Waits until the client has capacity for `part`. Drops it if the client is gone.
    async fn send(&self, part: PartResult) {
        drop(self.client.send(part).await);
    }
}

/// Reads the body of a client in pieces of up to [`UPLOAD_PIECE_BYTES_MAX`].
struct PieceReader {
    body: Body,
    deadline: Instant,
    bytes_max: usize,
    /// Read from the client so far.
    bytes: usize,
    /// Read from the client, and in no piece yet.
    buffer: BytesMut,
    has_ended: bool,
}

impl PieceReader {
    fn has_capacity(&self) -> bool {
        !self.has_ended && self.buffer.len() < UPLOAD_PIECE_BYTES_MAX
    }

    /// Reads one chunk into the buffer. A cancelled read loses nothing.
    async fn read_chunk(&mut self) -> Result<()> {
        let Some(chunk) = next_chunk(&mut self.body, self.deadline).await? else {
            self.has_ended = true;
            return Ok(());
        };
        self.bytes = self.bytes.saturating_add(chunk.len());
        if self.bytes > self.bytes_max {
            return Err(too_large(self.bytes_max));
        }
        self.buffer.extend_from_slice(&chunk);
        Ok(())
    }

    /// Waits for data or the end, and takes a piece from the buffer.
    async fn next_piece(&mut self) -> Result<(Bytes, UploadState)> {
        while self.buffer.is_empty() && !self.has_ended {
            self.read_chunk().await?;
        }
        let bytes = self.buffer.len().min(UPLOAD_PIECE_BYTES_MAX);
        let data = self.buffer.split_to(bytes).freeze();
        let state = if self.has_ended && self.buffer.is_empty() {
            UploadState::Complete
        } else {
            UploadState::Open
        };
        Ok((data, state))
    }
}
