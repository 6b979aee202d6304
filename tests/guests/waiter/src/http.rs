//! Sends and serves requests with `wasi:http` of WASI 0.3.

use futures::future::join;
use wasip3::clocks::monotonic_clock;
use wasip3::http::client;
use wasip3::http::types::{ErrorCode, Fields, Method, Request, Response, Scheme};
use wasip3::{wit_future, wit_stream};
use wit_bindgen::{FutureReader, StreamReader, spawn_local};

use crate::MILLISECOND;

/// Serves these paths:
/// - `/echo`: the body of the request, with the status 201 and the method in `x-method`
/// - `/ticks/COUNT/MS`: events with this interval
/// - `/file`: 11 bytes with their length; only the length for HEAD
/// - `/proxy/HOST:PORT/PATH`: the response of that server
/// - `/error`: an error instead of a response
/// - `/broken`: a body that ends with an error
/// - `/unfinished`: a body that never ends
pub struct Handler;

impl wasip3::exports::http::handler::Guest for Handler {
    async fn handle(request: Request) -> Result<Response, ErrorCode> {
        let path = request.get_path_with_query().unwrap();
        let method = request.get_method();
        let (mut writer, body) = wit_stream::new();
        let mut headers = Vec::new();
        let mut end = no_trailers();
        match path.split('/').skip(1).collect::<Vec<_>>()[..] {
            ["echo"] => {
                let (body, _) = Request::consume_body(request, written(Ok(())));
                let headers = [("x-method".into(), format!("{method:?}").into())];
                let response =
                    Response::new(Fields::from_list(&headers).unwrap(), Some(body), end).0;
                response.set_status_code(201).unwrap();
                return Ok(response);
            }
            ["ticks", count, ms] => {
                let count: u32 = count.parse().unwrap();
                let nanos = ms.parse::<u64>().unwrap() * MILLISECOND;
                spawn_local(async move {
                    for number in 0..count {
                        writer.write_all(format!("data: {number}\n\n").into()).await;
                        monotonic_clock::wait_for(nanos).await;
                    }
                });
                headers.push(("content-type".into(), "text/event-stream".into()));
            }
            ["file"] => {
                spawn_local(async move {
                    if !matches!(method, Method::Head) {
                        writer.write_all("hello world".into()).await;
                    }
                });
                headers.push(("content-length".into(), "11".into()));
            }
            ["proxy", ..] => {
                let url = path.replace("/proxy/", "http://");
                return client::send(new_request("GET", &url, None)).await;
            }
            ["broken"] => end = written(Err(ErrorCode::ConnectionTerminated)),
            ["unfinished"] => std::mem::forget(writer),
            _ => return Err(ErrorCode::InternalError(Some("as requested".into()))),
        }
        Ok(Response::new(Fields::from_list(&headers).unwrap(), Some(body), end).0)
    }
}

/// Sends a request, and returns `<status> <body>` or the name of the error. The request begins
/// before it has its `body`.
pub async fn fetch(method: &str, url: &str, body: impl Future<Output = String>) -> String {
    let (mut writer, reader) = wit_stream::new();
    let request = new_request(method, url, Some(reader));
    let write = async move { writer.write_all(body.await.into()).await };
    let response = match join(client::send(request), write).await.0 {
        Ok(response) => response,
        Err(code) => return format!("{code:?}").replace("ErrorCode::", ""),
    };
    let status = response.get_status_code();
    let (body, end) = Response::consume_body(response, written(Ok(())));
    let body = String::from_utf8(body.collect().await).unwrap();
    match end.await {
        Ok(_) => format!("{status} {body}"),
        Err(code) => format!("{status} {code:?}"),
    }
}

/// Reads the body of a request of its own with an error, and returns the text that the sender of
/// the request gets.
pub async fn pass_error(text: String) -> String {
    let (request, sent) = Request::new(Fields::new(), None, no_trailers(), None);
    let _body = Request::consume_body(request, written(Err(ErrorCode::InternalError(Some(text)))));
    match sent.await {
        Err(ErrorCode::InternalError(Some(text))) => text,
        other => panic!("{other:?}"),
    }
}

fn new_request(method: &str, url: &str, body: Option<StreamReader<u8>>) -> Request {
    let rest = url.strip_prefix("http://").unwrap();
    let (authority, path) = rest.split_at(rest.find('/').unwrap());
    let request = Request::new(Fields::new(), body, no_trailers(), None).0;
    request.set_method(&Method::Other(method.into())).unwrap();
    request.set_scheme(Some(&Scheme::Http)).unwrap();
    request.set_authority(Some(authority)).unwrap();
    request.set_path_with_query(Some(path)).unwrap();
    request
}

fn no_trailers() -> FutureReader<Result<Option<Fields>, ErrorCode>> {
    written(Ok(None))
}

/// Returns a future that gets this value.
fn written<T: wit_future::FuturePayload>(value: T) -> FutureReader<T> {
    let (writer, reader) = wit_future::new(|| unreachable!("the value is written"));
    spawn_local(async move { drop(writer.write(value).await) });
    reader
}
