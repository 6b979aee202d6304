//! Forwards a request to the HTTP handler of a class, and its response. Both stay unchanged, except
//! for headers of the connection (RFC 9110, 7.6.1) and credentials for the gateway itself or for a
//! proxy.

use std::collections::HashSet;

use axum::Extension;
use axum::body::{Body, HttpBody};
use axum::http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_LENGTH, EXPECT, HOST, PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use oprc_types::access::{ADDRESS_HEADER, Action};
use oprc_types::id::ClassName;
use oprc_types::limits::{
    CLASS_HTTP_HEADERS_BYTES_MAX, CLASS_HTTP_HEADERS_MAX, CLASS_HTTP_PATH_BYTES_MAX,
};
use oprc_types::wire::{HandleHttp, HttpHeader, HttpResponse};

use super::confinement::{confine, request_headers};
use super::guard::HandlerGuard;
use super::response::{StreamedResponse, read_asset, read_rest};
use super::upload::{read_payload, upload, upload_bytes_max};
use crate::auth::{Permission, has_api_key};
use crate::context::Context;
use crate::deadline::TIMEOUT_HEADER;
use crate::error::{ApiError, INVOCATION_ID, Result};
use crate::http::class_path::{OnSite, PAGE_TOKEN_HEADER, handler_path, own_path};
use crate::http::{IdempotencyKey, Path, authority};
use crate::limits::CallerSlot;
use crate::operations::guest_headers::{address_of_visitor, claims_address, guest_headers};

/// Connection headers for which hyper has no constant.
const OTHER_CONNECTION_HEADERS: [&str; 3] = ["keep-alive", "proxy-connection", "http2-settings"];
/// Tells a handler what precedes its paths in the URLs of its client, so that it can make links.
const BASE_PATH_HEADER: &str = "oprc-base-path";
/// The authority of an HTTP/1.0 request without `Host`.
const DEFAULT_AUTHORITY: &str = "localhost";

/// Send a request to a class's HTTP handler
///
/// Accepts any method and any path below `http`, including none. The handler receives the rest of
/// the path and the query. It determines status, headers and body of the response. Errors of the
/// platform are problem documents. Only classes that export `wasi:http/incoming-handler` have this
/// resource. The paths that the manifest lists in `http.public` need no credentials.
#[utoipa::path(method(get, put, post, patch, delete), path = "/api/v1/classes/{class}/http/{path}",
    responses((status = 200, description = "The response of the handler.", content(("application/json"), ("application/octet-stream")),
        headers(("Oprc-Invocation-Id"), ("Content-Security-Policy")))))]
pub(crate) async fn serve(
    mut context: Context,
    Path(class): Path<ClassName>,
    Extension(slot): Extension<CallerSlot>,
    parts: Parts,
    body: Body,
) -> Result<Response> {
    let path = path_and_query(&parts)?;
    if context.caller.is_user(&class) {
        let catalog = context.load_catalog().await?;
        let requested = handler_path(parts.uri.path());
        context.caller.admit_to_path(&catalog, &class, requested)?;
    }

    let class_id = context.find_class(&class).await?.1.id;
    let mut headers = request_headers(&parts, &class, class_id);
    name_client(&context, &mut headers);
    let id = IdempotencyKey::generate();
    let mut request = HandleHttp {
        class: class.to_string(),
        invocation: id.invocation.clone(),
        caller: context.caller.name().to_owned(),
        claims: context.caller.claims(),
        method: parts.method.to_string(),
        secure: is_secure(&context, &parts),
        authority: authority(&parts)?,
        path,
        admission: context.caller.admission(&class) as i32,
        headers: forwarded_headers(&headers, context.caller.is_authenticated())?,
        body: Bytes::new(),
        context_headers: guest_headers(&parts.headers)?,
        revision: 0,
        can_stream: parts.method != Method::HEAD, // its body is dropped
        class_id,
    };
    request
        .context_headers
        .extend(address_of_visitor(&context.caller));
    if parts.extensions.get::<OnSite>().is_none() {
        request.headers.push(HttpHeader {
            name: BASE_PATH_HEADER.to_owned(),
            value: own_path(&class).into(),
        });
    }

    let declared = body.size_hint().exact();
    let upload_limit = upload_bytes_max(&context, &class, &request, declared).await?;
    let handler = HandlerGuard::new(&context, &class, slot);
    let result = if let Some(bytes_max) = upload_limit {
        upload(handler, request, body, bytes_max).await
    } else {
        let _memory;
        (request.body, _memory) = read_payload(&context, &class, &request, body).await?;
        context.check(Permission::InClass(Action::Call, &class))?;
        // A page asks for all its files at once, so they wait for the quota of their visitor.
        let slot = context.state.limits.calls.wait(context.caller.consumer());
        let _slot = context.within_deadline(slot).await?;
        forward_whole(handler, request).await
    };
    let StreamedResponse { head, body } =
        result.map_err(|error| context.disclose(Some(&class), error.invocation(&id.invocation)))?;
    let mut response = to_response(head, &parts.method)?;
    if let Some(body) = body.filter(|_| allows_body(response.status())) {
        *response.body_mut() = body;
    }
    confine(
        &context,
        &parts,
        &class,
        class_id,
        id.add_headers(response, false)?,
    )
}

/// Sends a request with its whole body to any host.
async fn forward_whole(mut handler: HandlerGuard, request: HandleHttp) -> Result<StreamedResponse> {
    let operation = |revision| HandleHttp {
        revision,
        ..request.clone()
    };
    let context = handler.context.clone();
    let class = handler.class.clone();
    let head = handler.start(operation).await?;
    if let Some(rest) = head.asset_rest.clone() {
        let rest = read_asset(handler, *rest);
        return Ok(StreamedResponse::new(context, class, head, rest));
    }
    handler.set_rest(head.rest);
    Ok(StreamedResponse::new(
        context,
        class,
        head,
        read_rest(handler),
    ))
}

/// The path and query that the handler receives: what follows `/api/v1/classes/{class}/http`.
fn path_and_query(parts: &Parts) -> Result<String> {
    let path = handler_path(parts.uri.path());
    let path = match parts.uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    if path.len() > CLASS_HTTP_PATH_BYTES_MAX {
        let detail = format!(
            "path and query have {} bytes; the limit is {CLASS_HTTP_PATH_BYTES_MAX}",
            path.len()
        );
        return Err(ApiError::invalid(detail).status(StatusCode::URI_TOO_LONG));
    }
    Ok(path)
}

/// Whether the client has used TLS, to the gateway or to a trusted proxy.
fn is_secure(context: &Context, parts: &Parts) -> bool {
    let peer = context.addresses.map(|addresses| addresses.peer);
    context.state.config.is_secure(peer, &parts.headers)
}

/// The host and port that the client addressed.
fn authority(parts: &Parts) -> Result<String> {
    let authority = authority::authority(parts)?.unwrap_or(DEFAULT_AUTHORITY);
    match authority.parse::<Authority>() {
        Ok(authority) => Ok(authority.as_str().to_owned()),
        Err(_) => Err(ApiError::invalid(
            "the header Host is not a host with an optional port",
        )),
    }
}

/// Replaces all claims about the client's address by the one that the gateway has determined. The
/// other headers of proxies stay only if a trusted one has sent the request.
fn name_client(context: &Context, headers: &mut HeaderMap) {
    let proxies = &context.state.config.trusted_proxies;
    let is_from_proxy = context
        .addresses
        .is_some_and(|it| proxies.contains(it.peer.ip()));
    let is_claim = |name: &&HeaderName| {
        claims_address(name.as_str())
            || (!is_from_proxy && name.as_str().starts_with("x-forwarded"))
    };
    let claims: Vec<_> = headers.keys().filter(is_claim).cloned().collect();
    for name in claims {
        headers.remove(name);
    }

    let address = context
        .addresses
        .map(|addresses| addresses.client.to_string());
    if let Some(address) = address.and_then(|text| HeaderValue::try_from(text).ok()) {
        headers.insert(ADDRESS_HEADER, address);
    }
}

/// The request headers that the handler receives. If the gateway authenticated the client
/// (`authenticated`), the credentials in `Authorization` were for the gateway, and the class must
/// not see them. Neither does it see an API key that the gateway had no need for.
fn forwarded_headers(headers: &HeaderMap, authenticated: bool) -> Result<Vec<HttpHeader>> {
    let listed = listed_in_connection(headers);
    let has_token = authenticated || headers.get_all(AUTHORIZATION).iter().any(has_api_key);
    let is_withheld = |name: &HeaderName| {
        [HOST, EXPECT, CONTENT_LENGTH].contains(name)
            || [TIMEOUT_HEADER, BASE_PATH_HEADER, PAGE_TOKEN_HEADER].contains(&name.as_str())
            || (has_token && *name == AUTHORIZATION)
            || is_connection_header(name)
            || (listed.contains(name) && name != ADDRESS_HEADER)
    };
    let mut forwarded = Vec::new();
    let mut bytes = 0;
    for (name, value) in headers.iter().filter(|(name, _)| !is_withheld(name)) {
        if name != ADDRESS_HEADER {
            bytes += name.as_str().len() + value.len();
        }
        let value = Bytes::copy_from_slice(value.as_bytes());
        forwarded.push(HttpHeader {
            name: name.as_str().to_owned(),
            value,
        });
    }
    // The gateway has added the address.
    let count = forwarded.len() - usize::from(headers.contains_key(ADDRESS_HEADER));
    if count > CLASS_HTTP_HEADERS_MAX || bytes > CLASS_HTTP_HEADERS_BYTES_MAX {
        let detail = format!("the request has {count} headers with {bytes} bytes");
        return Err(ApiError::invalid(detail)
            .hint(format!(
                "send up to {CLASS_HTTP_HEADERS_MAX} headers with {CLASS_HTTP_HEADERS_BYTES_MAX} bytes in total"
            ))
            .status(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE));
    }
    Ok(forwarded)
}

/// Whether the header applies to a single connection, so that proxies must not forward it.
fn is_connection_header(name: &HeaderName) -> bool {
    let known = [
        CONNECTION,
        PROXY_AUTHENTICATE,
        PROXY_AUTHORIZATION,
        TE,
        TRAILER,
        TRANSFER_ENCODING,
        UPGRADE,
    ];
    known.contains(name) || OTHER_CONNECTION_HEADERS.contains(&name.as_str())
}

/// The further connection headers that the client lists in `Connection`.
fn listed_in_connection(headers: &HeaderMap) -> HashSet<HeaderName> {
    let values = headers
        .get_all(CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| value.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect()
}

/// The handler's response. `Content-Length` is computed from the body, except for HEAD, where the
/// handler states the length that a GET would have, and for an asset that arrives in chunks.
fn to_response(response: HttpResponse, method: &Method) -> Result<Response> {
    let malformed = ApiError::malformed_answer;
    let status = u16::try_from(response.status)
        .ok()
        .and_then(|status| StatusCode::from_u16(status).ok());
    let status = status.ok_or_else(malformed)?;
    // Without a body whose length is known, axum adds no length of its own. A handler need not send
    // the body that GET would have.
    let mut forwarded = Response::new(match allows_body(status) {
        true if *method == Method::HEAD => {
            Body::from_stream(stream::empty::<Result<Bytes, axum::Error>>())
        }
        true => response.body.into(),
        false => Body::empty(),
    });
    *forwarded.status_mut() = status;
    let headers = forwarded.headers_mut();
    let states_length = *method == Method::HEAD || response.asset_rest.is_some();
    for HttpHeader { name, value } in response.headers {
        let name = HeaderName::try_from(name).map_err(|_| malformed())?;
        let value = HeaderValue::from_bytes(value.trim_ascii()).map_err(|_| malformed())?;
        // proxies take a malformed or second length for a failure of the gateway
        let is_stated_length =
            states_length && is_length(&value) && !headers.contains_key(CONTENT_LENGTH);
        let is_computed = name == CONTENT_LENGTH && !is_stated_length;
        if !is_connection_header(&name) && !is_computed && name != INVOCATION_ID {
            headers.try_append(name, value).map_err(|_| malformed())?;
        }
    }
    Ok(forwarded)
}

/// In HTTP/2, a body makes the other responses malformed (RFC 9113, 8.1.1).
fn allows_body(status: StatusCode) -> bool {
    ![StatusCode::NO_CONTENT, StatusCode::NOT_MODIFIED].contains(&status)
}

fn is_length(value: &HeaderValue) -> bool {
    let digits = value.as_bytes();
    (1..=18).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit) // fits into an `i64`
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;

    fn forwarded_names(given: &[(&'static str, &str)], authenticated: bool) -> Vec<String> {
        let forwarded = forwarded_headers(&headers(given), authenticated).unwrap();
        forwarded.into_iter().map(|header| header.name).collect()
    }

    #[test]
    fn connection_headers_and_gateway_credentials_are_not_forwarded() {
        let given = [
            ("host", "a.example"),
            ("connection", "keep-alive, X-Hop"),
            ("keep-alive", "5"),
            ("x-hop", "1"),
            ("te", "trailers"),
            ("transfer-encoding", "chunked"),
            ("upgrade", "h2c"),
            ("proxy-authorization", "s"),
            ("content-length", "3"),
            ("expect", "100-continue"),
            (TIMEOUT_HEADER, "5"),
            (BASE_PATH_HEADER, "/forged"),
            (PAGE_TOKEN_HEADER, "Bearer s"),
            ("authorization", "Bearer s"),
            ("cookie", "a=b"),
            ("x-hub-signature", "c"),
        ];
        assert_eq!(forwarded_names(&given, true), ["cookie", "x-hub-signature"]);
        // the gateway requires no credentials here, so these are for the class
        assert_eq!(
            forwarded_names(&given, false),
            ["authorization", "cookie", "x-hub-signature"]
        );
    }

    #[test]
    fn headers_and_path_are_limited() {
        let value = "v".repeat(CLASS_HTTP_HEADERS_BYTES_MAX - "a".len());
        assert!(forwarded_headers(&headers(&[("a", &value)]), false).is_ok());
        let error = forwarded_headers(&headers(&[("a", &value), ("b", "")]), false).unwrap_err();
        assert_eq!(error.into_problem_response().status().as_u16(), 431);
        assert!(forwarded_headers(&headers(&[("a", ""); CLASS_HTTP_HEADERS_MAX]), false).is_ok());
        assert!(
            forwarded_headers(&headers(&[("a", ""); CLASS_HTTP_HEADERS_MAX + 1]), false).is_err()
        );
        let below = |path: String| {
            let request = axum::http::Request::get(format!("/api/v1/classes/A/http{path}"));
            path_and_query(&request.body(()).unwrap().into_parts().0)
        };
        assert_eq!(below(String::new()).unwrap(), "/");
        assert_eq!(below("/a//%2F?b".into()).unwrap(), "/a//%2F?b");
        let long = "x".repeat(CLASS_HTTP_PATH_BYTES_MAX - 2);
        assert_eq!(
            below(format!("/{long}?")).unwrap().len(),
            CLASS_HTTP_PATH_BYTES_MAX
        );
        let error = below(format!("/{long}x?")).unwrap_err();
        assert_eq!(error.into_problem_response().status().as_u16(), 414);
    }

    #[test]
    fn response_contains_only_the_handlers_headers() {
        let header = |name: &str, value: &'static str| HttpHeader {
            name: name.into(),
            value: Bytes::from_static(value.as_bytes()),
        };
        let from_handler = || HttpResponse {
            status: 299,
            headers: vec![
                header("set-cookie", "a"),
                header("set-cookie", "b"),
                header("content-length", "abc"),
                header("content-length", "7"),
                header("content-length", "8"),
                header("connection", "close"),
                header("oprc-invocation-id", "mine"),
            ],
            body: Bytes::from_static(b"abc"),
            rest: None,
            asset_rest: None,
        };
        let response = to_response(from_handler(), &Method::GET).unwrap();
        assert_eq!(response.status().as_u16(), 299);
        let names: Vec<_> = response.headers().keys().map(HeaderName::as_str).collect();
        assert_eq!((names, response.headers().len()), (vec!["set-cookie"], 2));
        let head = to_response(from_handler(), &Method::HEAD).unwrap();
        let lengths: Vec<_> = head.headers().get_all(CONTENT_LENGTH).iter().collect();
        assert_eq!(lengths, ["7"]);
        assert!(
            to_response(
                HttpResponse {
                    status: 1000,
                    ..from_handler()
                },
                &Method::GET
            )
            .is_err()
        );
        // more than a map of headers can hold
        let headers = (0..40_000)
            .map(|number| header(&format!("x-{number}"), ""))
            .collect();
        assert!(
            to_response(
                HttpResponse {
                    headers,
                    ..from_handler()
                },
                &Method::GET
            )
            .is_err()
        );
    }

    #[test]
    fn response_is_well_formed_for_http2() {
        for (status, body_bytes) in [(200, 1), (204, 0), (304, 0)] {
            let from_handler = HttpResponse {
                status,
                headers: vec![HttpHeader {
                    name: "x-a".into(),
                    value: Bytes::from_static(b" a b\t"),
                }],
                body: Bytes::from_static(b"x"),
                rest: None,
                asset_rest: None,
            };
            let response = to_response(from_handler, &Method::GET).unwrap();
            assert_eq!(response.headers()["x-a"], "a b");
            assert_eq!(response.body().size_hint().exact(), Some(body_bytes));
        }
    }
}
