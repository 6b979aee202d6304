//! The operations that the gateway serves, under the names that rows have.

use std::collections::BTreeSet;
use std::fs;

use oprc_tests::{Http, grpc, root};
use syn::{ImplItem, Item};

use crate::access::authentication_on_all_routes;

/// A unit test of the gateway keeps this equal to the routes that need no credentials.
const OPEN_ROUTES: &str =
    "routes/snapshots/oprc_gateway__routes__tests__routes_without_credentials_are_known.snap";

pub(super) async fn operations(server: &Http) -> BTreeSet<String> {
    // the gateway makes this document of its table of routes
    let document = server.get("/openapi.json").send().await.json();
    let rest = authentication_on_all_routes::operations(&document).into_iter();
    let mut all: BTreeSet<_> = rest
        .map(|(_, verb, route, _)| format!("{verb} {route}"))
        .collect();

    let snapshot = source(OPEN_ROUTES);
    let (_, open_routes) = snapshot.rsplit_once("---\n").unwrap();
    all.extend(open_routes.lines().map(str::to_owned));
    all.extend(grpc::METHODS.iter().map(|path| format!("POST {path}")));
    all.extend(variants(
        "WebSocket",
        "web_socket/client_message.rs",
        "ClientRequest",
    ));
    all.extend(variants(
        "Zenoh",
        "zenoh_api/key_expressions.rs",
        "Operation",
    ));
    all.extend(mcp_handlers());
    all
}

/// The variants of the enum `name` in `file`, which are the operations of `protocol`.
fn variants(protocol: &str, file: &str, name: &str) -> Vec<String> {
    let mut kinds = Vec::new();
    for item in items(file) {
        if let Item::Enum(item) = item
            && item.ident == name
        {
            kinds.extend(
                item.variants
                    .iter()
                    .map(|it| format!("{protocol} {}", it.ident)),
            );
        }
    }
    kinds
}

/// The functions that the gateway implements of `ServerHandler`. The others know nothing of oprc.
fn mcp_handlers() -> Vec<String> {
    let mut handlers = Vec::new();
    for item in items("mcp/server.rs") {
        if let Item::Impl(item) = item
            && let Some((name, _)) = &item.trait_
            && name.is_ident("ServerHandler")
        {
            handlers.extend(item.items.iter().filter_map(|member| match member {
                ImplItem::Fn(function) => Some(format!("MCP {}", function.sig.ident)),
                _ => None,
            }));
        }
    }
    handlers
}

fn items(file: &str) -> Vec<Item> {
    syn::parse_file(&source(file)).unwrap().items
}

fn source(file: &str) -> String {
    fs::read_to_string(root().join("gateway/src").join(file)).unwrap()
}
