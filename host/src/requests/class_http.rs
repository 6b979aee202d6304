//! A request to a class's assets or its own HTTP handler, which runs like a function, at least
//! once.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use futures::FutureExt as _;
use oprc_types::catalog::{CallTarget, HTTP_HANDLER_METHOD};
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, MethodName};
use oprc_types::wire::{Admission, HandleHttp, HttpResponse, Invoke, PayloadForm};
use oprc_wasm::{CallContext, HttpRequest, ReceivedResponse, UploadBody};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::assets::AssetLookup;
use super::checks::known_class;
use super::response_streams::{ResponseStreams, RunningHandler, new_stream};
use super::uploads::{UploadGuard, Uploads};
use crate::components::class_registry::LoadedClass;
use crate::executor::TurnExecutor;
use crate::guest::runner::{call_context, run_http_handler};
use crate::metrics::CallSource;
use crate::turn::object_location::check_class;
use crate::turn::request::{MethodCall, TurnSource};

/// Serves a request with the first that has its path: an asset, the handler, the fallback page.
///
/// # Errors
/// `not-found` for the class, also if [`check_class`] rejects it, or if it has no handler; `trap`,
/// and every limit of a function.
pub(crate) async fn handle_http(
    turns: &Arc<TurnExecutor>,
    streams: &ResponseStreams,
    request: HandleHttp,
    deadline: Instant,
) -> Result<HttpResponse, Problem> {
    let Some(assets) = AssetLookup::new(turns, &request, deadline).await? else {
        return ask_handler(turns, streams, request, deadline).await;
    };
    if let Some(file) = assets.named_file().await? {
        return Ok(file);
    }
    if !assets.has_handler {
        return assets.fallback().await?.ok_or_else(|| assets.not_found());
    }

    let response = ask_handler(turns, streams, request.clone(), deadline).await?;
    if response.status == u32::from(StatusCode::NOT_FOUND.as_u16())
        && let Some(page) = assets.fallback().await?
    {
        if let Some(rest) = response.rest {
            drop(streams.abandon(rest.stream));
        }
        return Ok(page);
    }
    Ok(response)
}

/// Returns the response of the handler. If that is slow and the gateway can read it piece by piece,
/// returns its beginning.
async fn ask_handler(
    turns: &Arc<TurnExecutor>,
    streams: &ResponseStreams,
    request: HandleHttp,
    deadline: Instant,
) -> Result<HttpResponse, Problem> {
    let can_stream = request.can_stream;
    let response = Arc::new(ReceivedResponse::for_method(&request.method));
    let run = run_handler(turns.clone(), request, None, response.clone(), deadline).boxed();
    let mut handler = RunningHandler::new(run, response.clone());
    if can_stream {
        return streams.begin(handler).await;
    }
    handler.finish().await?;
    Ok(response.take())
}

/// Starts the handler of an upload, and returns when it reads its body or responds. The response
/// names the stream for the pieces.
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
    let stream = new_stream();
    let (sender, first_read) = oneshot::channel();
    let upload = uploads.begin(stream, sender);
    let response = Arc::<ReceivedResponse>::default();
    let upload = Some(upload);
    let run = run_handler(turns.clone(), request, upload, response.clone(), deadline).boxed();
    let first_read = async {
        if first_read.await.is_err() {
            pending::<()>().await; // the handler has dropped its body
        }
    };
    streams
        .run_until(stream, RunningHandler::new(run, response), first_read)
        .await
}

/// Runs the handler, and counts the run in the metrics. An upload accepts writes until this ends.
async fn run_handler(
    turns: Arc<TurnExecutor>,
    request: HandleHttp,
    upload: Option<(UploadBody, UploadGuard)>,
    response: Arc<ReceivedResponse>,
    deadline: Instant,
) -> Result<(), Problem> {
    let _running = turns.unbound_calls.admit()?;
    let (body, _guard) = upload.unzip();
    let name = ClassName::parse(&request.class)?;
    let begun = Instant::now();
    let run = async {
        known_class(&turns, &request.class, request.revision, deadline).await?;
        let target = CallTarget::Function(&request.invocation);
        turns.classes.check_warm(&name)?;
        let class = turns.classes.resolve(&name, target).await?;
        check_class(request.class_id, class.class.id)?;
        let mut context = context(&class, &request, deadline)?;
        let mut request = HttpRequest::from_wire(request, response)?;
        if let Some(body) = body {
            request.set_upload(body);
        }

        let client = class
            .component
            .register_client(&name, &context.method, deadline);
        context.client = Some(client.call().clone());
        client.call().yield_to_other_calls().await;

        let result = run_http_handler(&turns.guests, &class, context, request).await;
        client.finish(&result);
        result
    };
    let result = run.await;
    let class = name.as_str();
    let failed = result.as_ref().err().map(Problem::kind);
    turns.record_call(class, HTTP_HANDLER_METHOD, CallSource::Call, failed, begun);
    result
}

fn context(
    class: &LoadedClass,
    request: &HandleHttp,
    deadline: Instant,
) -> Result<CallContext, Problem> {
    let invoke = Invoke {
        form: PayloadForm::Raw as i32,
        result_form: PayloadForm::Raw as i32,
        invocation: request.invocation.as_str().into(),
        caller: request.caller.clone(),
        claims: request.claims.clone(),
        headers: request.context_headers.clone(),
        client_admission: Some(request.admission),
        is_for_client: request.admission() != Admission::Trusted,
        ..Invoke::default()
    };
    // A client must not be able to stop the handler halfway, by a short timeout either. The handler
    // begins before `deadline`, and `wall_ms` ends it.
    let deadline = deadline + Duration::from_millis(class.class.settings.limits.wall_ms);
    let call = MethodCall {
        method: &MethodName::parse(HTTP_HANDLER_METHOD)?,
        invoke: &invoke,
        client: None,
        source: TurnSource::Caller,
        deadline,
    };
    Ok(call_context(class, &call))
}
