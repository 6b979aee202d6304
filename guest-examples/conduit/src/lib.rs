//! The backend of RealWorld ("Conduit"), a site on which users publish articles.

mod account;
mod article;
mod comment;
mod error;
mod favorite;
mod routes;
mod session;
#[cfg(test)]
mod tests;
mod views;

use axum::http::Request;
use axum::response::Response;

/// The HTTP API. This class has no objects.
#[oprc::class]
#[derive(Default)]
pub struct Conduit {}

#[oprc::methods]
impl Conduit {
    #[http]
    fn serve(request: Request<oprc::http::Body>) -> Response {
        oprc::http::serve(routes::router(), request)
    }
}
