//! Uploads: requests to the HTTP handler of a class whose body the gateway forwards while it arrives.
//!
//! The gateway stores only the next piece, so it never repeats an upload. A task of its own serves each one. It outlives a client
//! that disconnects, so that the handler gets an error from its body and can clean up. The handler counts for the caller meanwhile.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream;
use hyper::Method;
use hyper::header::CONTENT_LENGTH;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::for_caller;
use oprc_telemetry::trace::Span;
use oprc_types::access::Action;
use oprc_types::canary::CallTarget;
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::limits::{KIB, MIB_U64, UPLOAD_PIECE_BYTES_MAX};
use oprc_types::wire::{
    Answer, HandleHttp, HttpHeader, HttpResponse, Op, ReadResponse, ResponseRest,
    UNKNOWN_OPERATION, UploadState, WriteUpload,
};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::class_http_guard::HandlerGuard;
use super::class_http_response::StreamedResponse;
use crate::auth::{Caller, Permission};
use crate::http::api_error::ApiError;
use crate::http::request::body::{RequestBody, too_large};
use crate::http::request_context::RequestContext;
use crate::shared_state::GatewayState;

/// Memory of an upload in the gateway: pieces of the request and of the response.
const MEMORY_BYTES: usize = 6 * UPLOAD_PIECE_BYTES_MAX;

/// Returns the size that the body may have as an upload, or `None` if the gateway has to read it as a whole.
///
/// # Errors
/// Those of [`GatewayState::find_class`].
pub(super) async fn upload_bytes_max(
    context: &RequestContext<'_>,
    class: &ClassName,
    invocation: &str,
    body: &RequestBody,
) -> Result<Option<usize>, ApiError> {
    let declared = body.declared_bytes();
    // no class has a smaller `payload_kib`; the response to HEAD cannot be streamed
    if declared.is_some_and(|bytes| bytes <= KIB as u64) || context.parts.method == Method::HEAD {
        return Ok(None);
    }
    let (_, class) = context.state.find_class(class, context.deadline.at).await?;
    let limits = class
        .serving(CallTarget::Function(invocation))
        .settings
        .limits;
    let payload_bytes = limits.payload_kib.saturating_mul(KIB as u64);
    if limits.upload_mib == 0 || declared.is_some_and(|bytes| bytes <= payload_bytes) {
        return Ok(None);
    }
    let bytes_max = limits.upload_mib.saturating_mul(MIB_U64).max(payload_bytes);
    let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
    Ok(Some(context.caller.body_bytes_max(bytes_max)))
}

/// Begins an upload of up to `bytes_max` bytes, and returns the handler's response when it begins. The upload goes on meanwhile.
///
/// # Errors
/// `payload-too-large`, `overloaded`, those of [`RequestBody::next_chunk`], and what the handler fails with.
pub(super) async fn upload(
    context: &RequestContext<'_>,
    class: &ClassName,
    mut request: HandleHttp,
    body: RequestBody,
    bytes_max: usize,
) -> Result<StreamedResponse, ApiError> {
    let state = context.state;
    if let Some(declared) = body.declared_bytes() {
        if declared > bytes_max as u64 {
            return Err(too_large(bytes_max));
        }
        request.headers.push(HttpHeader {
            name: CONTENT_LENGTH.as_str().to_owned(),
            value: declared.to_string().into(),
        });
    }
    let caller = context.caller.name();
    let handler = HandlerGuard::admit(context, class)?;
    let body_permit = state.admission.admit_body(caller)?;
    let memory = state.admission.reserve_body_memory(caller, MEMORY_BYTES)?;
    let _call_permit = state.admit_call(caller, Target::Function(class))?;
    let deadline = state.call_deadline(class, context.deadline);
    let source = PieceReader {
        body,
        deadline: deadline.min(Instant::now() + Duration::from_millis(state.config.body_ms)),
        bytes_max,
        bytes: 0,
        buffer: BytesMut::new(),
        has_ended: false,
    };
    let (client, parts) = mpsc::channel(1);
    let upload = Upload {
        state: state.clone(),
        class: class.clone(),
        caller: context.caller.clone(),
        deadline,
        client,
    };
    let task = Span::current().within(async move {
        if let Err(error) = Box::pin(upload.run(handler, request, source)).await {
            upload.send(Err(error)).await;
        }
        drop((body_permit, memory));
    });
    state.background_tasks.spawn(for_caller(caller, task));
    receive_response(context, class, parts).await
}

/// What the task of an upload sends to the request of its client.
enum ResponsePart {
    Head(HttpResponse),
    Data(Bytes),
    End,
}

type PartResult = Result<ResponsePart, ApiError>;

async fn receive_response(
    context: &RequestContext<'_>,
    class: &ClassName,
    mut parts: mpsc::Receiver<PartResult>,
) -> Result<StreamedResponse, ApiError> {
    let Some(ResponsePart::Head(head)) = parts.recv().await.transpose()? else {
        return Err(
            ApiError::new(Code::Internal, "the upload ended without a response")
                .execution(Execution::Unknown),
        );
    };
    let rest = stream::try_unfold(parts, |mut parts| async move {
        match parts.recv().await {
            Some(Ok(ResponsePart::Data(data))) => Ok(Some((data, parts))),
            Some(Ok(ResponsePart::End)) => Ok(None),
            Some(Err(error)) => Err(error),
            Some(Ok(ResponsePart::Head(_))) | None => Err(ApiError::unexpected_answer()),
        }
    });
    Ok(StreamedResponse::new(context, class, head, rest))
}

/// The task of one upload.
struct Upload {
    state: Arc<GatewayState>,
    class: ClassName,
    caller: Caller,
    deadline: Instant,
    client: mpsc::Sender<PartResult>,
}

impl Upload {
    /// Starts the handler, and forwards both bodies until it has ended.
    async fn run(
        &self,
        mut handler: HandlerGuard,
        request: HandleHttp,
        source: PieceReader,
    ) -> Result<(), ApiError> {
        let begun = self.begin(request).await?;
        handler.set_rest(begun.rest);
        let Some(rest) = begun.rest else {
            self.send(Ok(ResponsePart::Head(begun))).await;
            return Ok(());
        };
        let forward_request = async {
            if let Err(error) = self.forward_request(rest, source).await {
                // first, so that the client gets the cause and not the handler's reaction to it
                self.send(Err(error.execution(Execution::Unknown))).await;
                // if this is lost, the handler waits for its body until `wall_ms`
                drop(self.write(rest, Bytes::new(), UploadState::Aborted).await);
            }
            pending().await
        };
        tokio::select! {
            result = forward_request => result,
            result = self.forward_response(&mut handler, rest, begun) => result,
        }
    }

    /// Runs the handler until it reads its body or responds. The client of the cluster may try several hosts, because the
    /// body is still unread.
    async fn begin(&self, request: HandleHttp) -> Result<HttpResponse, ApiError> {
        let operation = |revision| {
            Op::BeginUpload(HandleHttp {
                revision,
                ..request.clone()
            })
        };
        let target = Target::Function(&self.class);
        let answer = self
            .state
            .call_admitted(target, self.deadline, Idempotency::None, operation);
        match answer.await {
            Ok(Answer::HttpHandled(response)) => Ok(response),
            Ok(_) => Err(ApiError::unexpected_answer()),
            Err(error) if error.problem().detail == UNKNOWN_OPERATION => Err(host_too_old()),
            Err(error) => Err(error),
        }
    }

    /// Sends the client's body to the handler, as far as the handler reads it.
    async fn forward_request(
        &self,
        rest: ResponseRest,
        mut source: PieceReader,
    ) -> Result<(), ApiError> {
        loop {
            let (data, state) = source.next_piece().await?;
            self.recheck_permission()?;
            let mut write = pin!(self.write(rest, data, state));
            // chunks that arrive during a write become one piece
            let written = loop {
                tokio::select! {
                    written = &mut write => break written,
                    read = source.read_chunk(), if source.has_room() => read?,
                }
            };
            match written {
                Ok(_) if state == UploadState::Open => {}
                Err(error) if error.problem().kind() != Code::NotFound => return Err(error),
                _ => return Ok(()),
            }
        }
    }

    /// Sends the handler's response to the client. `begun` has no status if the handler has not set one yet.
    async fn forward_response(
        &self,
        handler: &mut HandlerGuard,
        rest: ResponseRest,
        begun: HttpResponse,
    ) -> Result<(), ApiError> {
        let head = match begun.status {
            0 => self.read_head(rest).await?,
            _ => begun,
        };
        handler.set_rest(head.rest);
        let is_complete = head.rest.is_none();
        self.send(Ok(ResponsePart::Head(head))).await;
        if is_complete {
            return Ok(());
        }
        while let Some(data) = handler.read_piece(self.deadline).await? {
            self.send(Ok(ResponsePart::Data(data))).await;
        }
        self.send(Ok(ResponsePart::End)).await;
        Ok(())
    }

    async fn read_head(&self, rest: ResponseRest) -> Result<HttpResponse, ApiError> {
        let operation = Op::ReadResponse(ReadResponse {
            stream: rest.stream,
            wants_head: true,
            class: self.class.as_str().to_owned(),
            cancels: false,
        });
        match self.call_host(rest, operation).await {
            Ok(Answer::HttpHandled(response)) => Ok(response),
            Ok(_) => Err(ApiError::unexpected_answer()),
            // the read has not run, but the handler has
            Err(error) if error.problem().execution() == Execution::NotRun => {
                Err(error.execution(Execution::Unknown))
            }
            Err(error) => Err(error),
        }
    }

    async fn write(
        &self,
        rest: ResponseRest,
        data: Bytes,
        state: UploadState,
    ) -> Result<Answer, ApiError> {
        let write = WriteUpload {
            stream: rest.stream,
            data,
            state: state.into(),
            class: self.class.as_str().to_owned(),
        };
        self.call_host(rest, Op::WriteUpload(write)).await
    }

    /// Sends an operation to the host of the handler, once.
    async fn call_host(&self, rest: ResponseRest, operation: Op) -> Result<Answer, ApiError> {
        let host = Target::Node(NodeId(rest.node));
        self.state
            .call_admitted(host, self.deadline, Idempotency::None, |_| {
                operation.clone()
            })
            .await
    }

    /// Fails if the key of the client was revoked.
    fn recheck_permission(&self) -> Result<(), ApiError> {
        self.state
            .authenticator
            .revalidate(&self.caller, &self.state.catalog())?
            .check(Permission::InClass(Action::Call, &self.class))
    }

    /// Waits until the client has room for `part`. Drops it if the client is gone.
    async fn send(&self, part: PartResult) {
        drop(self.client.send(part).await);
    }
}

fn host_too_old() -> ApiError {
    ApiError::new(
        Code::Unavailable,
        "a host of the cluster is too old for uploads",
    )
    .hint("upgrade all hosts, or send up to `payload_kib` with a Content-Length")
    .execution(Execution::NotRun)
}

/// Reads the body of a client in pieces of up to [`UPLOAD_PIECE_BYTES_MAX`].
struct PieceReader {
    body: RequestBody,
    deadline: Instant,
    bytes_max: usize,
    /// Read from the client so far.
    bytes: usize,
    /// Read from the client, and in no piece yet.
    buffer: BytesMut,
    has_ended: bool,
}

impl PieceReader {
    fn has_room(&self) -> bool {
        !self.has_ended && self.buffer.len() < UPLOAD_PIECE_BYTES_MAX
    }

    /// Reads one chunk into the buffer. A cancelled read loses nothing.
    async fn read_chunk(&mut self) -> Result<(), ApiError> {
        let Some(chunk) = self.body.next_chunk(self.deadline).await? else {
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
    async fn next_piece(&mut self) -> Result<(Bytes, UploadState), ApiError> {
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
