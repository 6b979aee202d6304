//! An HTTP handler that knows only the published SDK of Spin.

use spin_sdk::http::{Params, Request, Response, Router};
use spin_sdk::{http_component, key_value, variables};

#[http_component]
fn handle(request: Request) -> Response {
    // this router reads the header `spin-path-info`
    let mut router = Router::suffix();
    router.get("/url", url);
    router.get("/variables/:name", variable);
    router.get("/store", store);
    router.handle(request)
}

fn url(request: Request, _: Params) -> Response {
    let url = request.header("spin-full-url").and_then(|url| url.as_str());
    Response::new(200, url.unwrap_or_default())
}

fn variable(_: Request, params: Params) -> Response {
    match variables::get(params.get("name").unwrap_or_default()) {
        Ok(value) => Response::new(200, value),
        Err(variables::Error::Undefined(name)) => Response::new(404, name),
        Err(error) => Response::new(500, error.to_string()),
    }
}

fn store(_: Request, _: Params) -> Response {
    Response::new(200, key_value::Store::open_default().is_ok().to_string())
}
