//! A request to a class's own HTTP handler. It runs like a function, at least once.

use std::sync::Arc;

use oprc_types::canary::CallTarget;
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, MethodName};
use oprc_types::wire::{HandleHttp, HttpResponse, PayloadForm};
use tokio::time::Instant;

use crate::components::class_registry::LoadedClass;
use crate::logs::GuestLogContext;
use crate::metrics::CallSource;
use crate::requests::response_streams::{ResponseStreams, RunningHandler};
use crate::turn::TurnExecutor;
use crate::turn::stateless_function::run_http_handler;
use crate::wasm::{CallContext, HttpRequest, ReceivedResponse};

/// The handler's method name in `context`, logs and problems.
const METHOD: &str = "http";

/// Serves a request. If its response is slow and the gateway can read it piece by piece, returns its beginning.
///
/// # Errors
/// `not-found` for the class, or if it has no handler; `trap`, and every limit of a function.
pub(crate) async fn handle_http(
    turns: &Arc<TurnExecutor>,
    streams: &ResponseStreams,
    request: HandleHttp,
    deadline: Instant,
) -> Result<HttpResponse, Problem> {
    let name = ClassName::parse(&request.class)?;
    let can_stream = request.can_stream;
    let response = Arc::<ReceivedResponse>::default();
    let run = Box::pin(run_measured(
        turns.clone(),
        name,
        request,
        response.clone(),
        deadline,
    ));
    if can_stream {
        return streams.begin(RunningHandler { run, response }).await;
    }
    run.await?;
    Ok(response.take())
}

async fn run_measured(
    turns: Arc<TurnExecutor>,
    name: ClassName,
    request: HandleHttp,
    response: Arc<ReceivedResponse>,
    deadline: Instant,
) -> Result<(), Problem> {
    let begun = Instant::now();
    let result = run(&turns, &name, request, response, deadline).await;
    let failed = result.as_ref().err().map(Problem::kind);
    turns.metrics.record_call(
        &turns.locator.catalog(),
        name.as_str(),
        METHOD,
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
    let context = context(&class, &request, deadline)?;
    run_http_handler(
        &turns.guests,
        &class,
        context,
        HttpRequest::from_wire(request, response)?,
    )
    .await
}

fn context(
    class: &LoadedClass,
    request: &HandleHttp,
    deadline: Instant,
) -> Result<CallContext, Problem> {
    Ok(CallContext {
        class: class.name.clone(),
        team: class.team,
        method: MethodName::parse(METHOD)?,
        payload: bytes::Bytes::new(),
        form: PayloadForm::Raw,
        accept: PayloadForm::Raw,
        invocation: request.invocation.clone(),
        caller: request.caller.clone(),
        headers: request.context_headers.clone(),
        limits: class.class.settings.limits,
        deadline,
        keyed: false,
        attempts: 0,
        chain: Vec::new(),
        age: None,
        calling_class: None,
        access: class.access.clone(),
        egress: class.egress.clone(),
        config: class.config.clone(),
        log: GuestLogContext::default(),
    })
}
