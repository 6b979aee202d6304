//! `bare-handler ADDRESS`: the HTTP server that oprc is compared with. It is axum, returning the
//! body of `POST /echo`.

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use axum::serve::ListenerExt as _;
use mimalloc::MiMalloc;
use tokio::net::TcpListener;

/// That of oprc, so that the ratio does not compare allocators.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let address = std::env::args().nth(1).unwrap_or_default();
    let listener = TcpListener::bind(address).await?.tap_io(|stream| {
        // otherwise small responses wait for acknowledgements; an error only makes the connection
        // slower
        let _ = stream.set_nodelay(true);
    });
    let routes = Router::new().route("/echo", post(async |body: Bytes| body));
    axum::serve(listener, routes).await
}
