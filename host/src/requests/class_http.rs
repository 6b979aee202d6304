//! A request to a class's own HTTP handler. It runs like a function, at least once.

use std::future::pending;
use std::sync::Arc;

use oprc_types::canary::CallTarget;
use oprc_types::catalog::HTTP_HANDLER_METHOD;
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, MethodName};
use oprc_types::wire::{HandleHttp, HttpResponse, PayloadForm};
use oprc_wasm::logs::GuestLogContext;
use oprc_wasm::{CallContext, HttpRequest, ReceivedResponse, UploadBody};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::components::class_registry::LoadedClass;
use crate::metrics::CallSource;
use crate::requests::response_streams::{ResponseStreams, RunningHandler, new_stream};
use crate::requests::uploads::Uploads;
use crate::turn::TurnExecutor;
use crate::turn::guest_run::run_http_handler;
use crate::turn::object_location::check_class;

/// Serves a request. If its response is slow and the gateway can read it piece by piece, returns its beginning.
///
/// # Errors
/// `not-found` for the class, also if [`check_class`] rejects it, or if it has no handler; `trap`, and every limit of a function.
pub(crate) async fn handle_http(
    turns: &Arc<TurnExecutor>,
    streams: &ResponseStreams,
    request: HandleHttp,
    deadline: Instant,
) -> Result<HttpResponse, Problem> {
    let name = ClassName::parse(&request.class)?;
    let can_stream = request.can_stream;
    let response = Arc::new(ReceivedResponse::for_method(&request.method));
    let run = Box::pin(run_measured(
        turns.clone(),
        name,
        request,
        None,
        response.clone(),
        deadline,
    ));
    if can_stream {
        return streams.begin(RunningHandler { run, response }).await;
    }
    run.await?;
    Ok(response.take())
}

/// Starts the handler of an upload, and returns when it reads its body or responds. The response names the stream for the pieces.
///
/// # Errors
/// As [`handle_http`].
pub(crate) async fn begin_upload(
    turns: &Arc<TurnExecutor>,
    streams: &ResponseStreams,
    uploads: &Arc<Uploads>,
    request: HandleHttp,
    deadline: Instant,
) -> Result<HttpResponse, Problem> {
    let name = ClassName::parse(&request.class)?;
    let stream = new_stream();
    let (sender, first_read) = oneshot::channel();
    let (body, guard) = uploads.begin(stream, sender);
    let response = Arc::new(ReceivedResponse::with_back_pressure());
    let run = run_measured(
        turns.clone(),
        name,
        request,
        Some(body),
        response.clone(),
        deadline,
    );
    let run = Box::pin(async move {
        let _guard = guard;
        run.await
    });
    let first_read = async {
        if first_read.await.is_err() {
            pending::<()>().await; // the handler has dropped its body
        }
    };
    streams
        .run_until(Some(stream), RunningHandler { run, response }, first_read)
        .await
}

async fn run_measured(
    turns: Arc<TurnExecutor>,
    name: ClassName,
    request: HandleHttp,
    upload: Option<UploadBody>,
    response: Arc<ReceivedResponse>,
    deadline: Instant,
) -> Result<(), Problem> {
    let begun = Instant::now();
    let result = run(&turns, &name, request, upload, response, deadline).await;
    let failed = result.as_ref().err().map(Problem::kind);
    turns.metrics.record_call(
        &turns.locator.catalog(),
        name.as_str(),
        HTTP_HANDLER_METHOD,
        CallSource::Call,
        failed,
        begun.elapsed(),
    );
    result
}

async fn run(
    turns: &TurnExecutor,
    name: &ClassName,
    request: HandleHttp,
    upload: Option<UploadBody>,
    response: Arc<ReceivedResponse>,
    deadline: Instant,
) -> Result<(), Problem> {
    turns
        .classes
        .wait_for_class(name, request.revision, deadline)
        .await?;
    let class = turns
        .classes
        .resolve(name, CallTarget::Function(&request.invocation))
        .await?;
    check_class(request.class_id, class.class.id)?;
    let context = context(&class, &request, deadline)?;
    let mut request = HttpRequest::from_wire(request, response)?;
    if let Some(body) = upload {
        request.set_upload(body);
    }
    run_http_handler(&turns.guests, &class, context, request).await
}

fn context(
    class: &LoadedClass,
    request: &HandleHttp,
    deadline: Instant,
) -> Result<CallContext, Problem> {
    Ok(CallContext {
        class: class.name.clone(),
        class_id: class.class.id,
        team: class.team,
        state_version: class.class.state_version(),
        method: MethodName::parse(HTTP_HANDLER_METHOD)?,
        payload: bytes::Bytes::new(),
        form: PayloadForm::Raw,
        accept: PayloadForm::Raw,
        invocation: request.invocation.clone(),
        run_id: None,
        caller: request.caller.clone(),
        headers: request.context_headers.clone(),
        limits: class.class.settings.limits,
        deadline,
        keyed: false,
        attempts: 0,
        is_replay: false,
        chain: Vec::new(),
        age: None,
        calling_class: None,
        access: class.access.clone(),
        egress: class.egress.clone(),
        config: class.config.clone(),
        reuse: None,
        log: GuestLogContext::default(),
    })
}
