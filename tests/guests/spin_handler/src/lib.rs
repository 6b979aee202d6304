//! An HTTP handler that knows only the published SDK of Spin.

use spin_sdk::http::{Params, Request, Response, Router};
use spin_sdk::{http_component, key_value, sqlite, variables};

#[http_component]
fn handle(request: Request) -> Response {
    // this router reads the header `spin-path-info`
    let mut router = Router::suffix();
    router.get("/url", url);
    router.get("/variables/:name", variable);
    router.get("/database", database);
    router.any("/store/:key", store);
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

fn database(_: Request, _: Params) -> Response {
    Response::new(200, sqlite::Connection::open_default().is_ok().to_string())
}

/// Sets the key to the body, or deletes it if there is none. Returns its value before, whether it
/// exists then, and all keys.
fn store(request: Request, params: Params) -> Response {
    let key = params.get("key").unwrap_or_default();
    let run = || {
        let store = key_value::Store::open_default()?;
        let before = store.get(key)?.unwrap_or_default();
        match request.body() {
            [] => store.delete(key)?,
            value => store.set(key, value)?,
        }
        let before = String::from_utf8_lossy(&before);
        let keys = store.get_keys()?.join(",");
        Ok::<_, key_value::Error>(format!("{before};{};{keys}", store.exists(key)?))
    };
    match run() {
        Ok(report) => Response::new(200, report),
        Err(error) => Response::new(500, error.to_string()),
    }
}
