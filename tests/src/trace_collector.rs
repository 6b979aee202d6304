//! An OpenTelemetry collector in the test process. It receives spans by OTLP over gRPC, and stores
//! them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span as OtlpSpan};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::{Request, Response, Status};

use crate::eventually;

/// A received span. Ids are hexadecimal. A root span has an empty parent id.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are OpenTelemetry's")]
pub struct Span {
    pub service: String,
    pub role: String,
    pub name: String,
    /// 1 internal, 2 server, 3 client, 4 producer, 5 consumer.
    pub kind: i32,
    pub trace: String,
    pub id: String,
    pub parent: String,
    pub state: String,
    /// Values as text.
    pub attributes: BTreeMap<String, String>,
    /// The events of the span, each with its attributes.
    pub events: Vec<(String, BTreeMap<String, String>)>,
    /// The ids of linked traces.
    pub links: Vec<String>,
    /// The code that it failed with; `None` if it did not fail.
    pub failed: Option<String>,
}

type Spans = Arc<Mutex<Vec<Span>>>;

/// A running collector. Dropping it stops it.
pub struct Collector {
    port: u16,
    spans: Spans,
    serving: JoinHandle<()>,
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Where received spans are stored. With `None`, they are accepted and discarded.
struct Keep(Option<Spans>);

#[tonic::async_trait]
impl TraceService for Keep {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        if let Some(spans) = &self.0 {
            let otlp = request
                .into_inner()
                .resource_spans
                .into_iter()
                .flat_map(spans_of);
            spans
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .extend(otlp);
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// Begins to listen.
    ///
    /// # Panics
    /// If there is no port.
    pub async fn start() -> Self {
        let spans = Spans::default();
        Self::taking(spans.clone(), Keep(Some(spans))).await
    }

    /// The same for a collector that discards the spans.
    pub async fn forgetful() -> Self {
        Self::taking(Spans::default(), Keep(None)).await
    }

    async fn taking(spans: Spans, keep: Keep) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0")
            .await
            .expect("a port is free");
        let port = listener.local_addr().expect("it listens").port();
        let service = TowerToHyperService::new(TraceServiceServer::new(keep));
        let serving = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let connection = http2::Builder::new(TokioExecutor::new());
                tokio::spawn(connection.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        Self {
            port,
            spans,
            serving,
        }
    }

    /// The value of `--otlp-endpoint`.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The received spans of one trace.
    pub fn of(&self, trace: &str) -> Vec<Span> {
        self.all()
            .into_iter()
            .filter(|span| span.trace == trace)
            .collect()
    }

    /// All received spans.
    pub fn all(&self) -> Vec<Span> {
        self.spans
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Waits until a trace has spans of all these names, and returns all that it has then.
    pub async fn trace(&self, trace: &str, names: &[&str]) -> Vec<Span> {
        eventually(&format!("spans {names:?} of {trace}"), || async {
            let spans = self.of(trace);
            let has = |name: &&str| spans.iter().any(|span| span.name == *name);
            names.iter().all(has).then_some(spans)
        })
        .await
    }
}

fn spans_of(otlp: ResourceSpans) -> Vec<Span> {
    let resource = attributes(
        otlp.resource
            .map(|resource| resource.attributes)
            .unwrap_or_default(),
    );
    let of = |name: &str| resource.get(name).cloned().unwrap_or_default();
    let service = of("service.name");
    let role = of("oprc.role");
    let spans = otlp.scope_spans.into_iter().flat_map(|scope| scope.spans);
    spans
        .map(|span| Span {
            service: service.clone(),
            role: role.clone(),
            ..from_otlp(span)
        })
        .collect()
}

fn from_otlp(otlp: OtlpSpan) -> Span {
    let failed = otlp
        .status
        .filter(|status| status.code == 2)
        .map(|status| status.message);
    Span {
        service: String::new(),
        role: String::new(),
        name: otlp.name,
        kind: otlp.kind,
        trace: hex(&otlp.trace_id),
        id: hex(&otlp.span_id),
        parent: hex(&otlp.parent_span_id),
        state: otlp.trace_state,
        attributes: attributes(otlp.attributes),
        events: otlp
            .events
            .into_iter()
            .map(|event| (event.name, attributes(event.attributes)))
            .collect(),
        links: otlp.links.iter().map(|link| hex(&link.trace_id)).collect(),
        failed,
    }
}

fn attributes(otlp: Vec<KeyValue>) -> BTreeMap<String, String> {
    let text = |value: Option<Value>| match value {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        Some(Value::BoolValue(truth)) => truth.to_string(),
        other => format!("{other:?}"),
    };
    otlp.into_iter()
        .map(|one| (one.key, text(one.value.and_then(|value| value.value))))
        .collect()
}

fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write as _;
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}"); // writing to a String cannot fail
        text
    })
}
