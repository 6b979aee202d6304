//! An HTTP handler that knows only the published SDK of wasmCloud.

use wasmcloud_component::wasi::config::store;
use wasmcloud_component::wasi::keyvalue;
use wasmcloud_component::{http, info, warn};

struct Handler;

impl http::Server for Handler {
    /// Returns the value of the configuration whose name is in the path. `/count` counts its
    /// requests.
    fn handle(
        request: http::IncomingRequest,
    ) -> http::Result<http::Response<impl http::OutgoingBody>> {
        let name = request.uri().path().trim_start_matches('/');
        if name == "count" {
            let bucket = keyvalue::store::open("").expect("the bucket opens");
            let count = keyvalue::atomics::increment(&bucket, name, 1).expect("it is a number");
            return Ok(http::Response::new(count.to_string()));
        }
        let value = store::get(name).expect("the configuration can be read");
        match value {
            Some(_) => info!("found {name}"),
            None => warn!(context: "config", "{name} is missing"),
        }
        Ok(http::Response::new(value.unwrap_or_default()))
    }
}

http::export!(Handler);
