//! A handler with the types of the crate `http`.

use oprc::Class;
use oprc::http::Body;

#[oprc::class]
#[derive(Default)]
pub struct Echo {
    requests: u64,
}

#[oprc::methods]
impl Echo {
    #[private]
    fn count(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    /// Returns the body while it arrives, and each header `x-note` twice.
    #[http]
    async fn serve(request: http::Request<Body>) -> http::Response<Body> {
        let (head, body) = request.into_parts();
        let mut response = http::Response::builder()
            .status(201)
            .header("x-line", format!("{} {}", head.method, head.uri))
            .header("x-count", Self::at(head.uri.path()).count());
        for note in head.headers.get_all("x-note") {
            response = response.header("x-note", note).header("x-note", note);
        }
        if head.method == http::Method::HEAD {
            // as axum does, which sends the length of the body that it leaves out
            response = response.header("content-length", 5);
        }
        response.body(body).unwrap()
    }
}
