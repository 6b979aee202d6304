//! The request headers from which components for Spin learn their route.
//!
//! Every handler gets them: a component that only serves HTTP has no import or export that tells which host it was built for.

use hyper::Request;
use hyper::header::HeaderValue;

/// Sets the headers as Spin does for the route `/...`. Components trust them, so they replace those of the client.
///
/// # Errors
/// If the request has too many headers.
pub(super) fn add_spin_headers<B>(request: &mut Request<B>) -> Result<(), hyper::http::Error> {
    let full_url = HeaderValue::try_from(request.uri().to_string())?;
    let path = HeaderValue::try_from(request.uri().path())?;
    let headers = request.headers_mut();
    headers.try_insert("spin-full-url", full_url)?;
    headers.try_insert("spin-path-info", path)?;
    headers.try_insert("spin-component-route", HeaderValue::from_static(""))?;
    headers.remove("spin-client-addr"); // hosts do not know the address
    Ok(())
}
