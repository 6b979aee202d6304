//! An HTTP handler that knows only the published SDK of Spin for WASI 0.3.

use spin_sdk::http::{IntoResponse, Request};
use spin_sdk::key_value::{Error, Store};

#[spin_sdk::http_service]
async fn handle(request: Request) -> impl IntoResponse {
    let key = request.uri().path().trim_start_matches("/store/");
    let value = request.uri().query().unwrap_or_default();
    store(key, value)
        .await
        .unwrap_or_else(|error| error.to_string())
}

/// Sets the key, or deletes it if the value is empty. Returns its value before, whether it exists
/// then, and all keys.
async fn store(key: &str, value: &str) -> Result<String, Error> {
    let store = Store::open_default().await?;
    let before = store.get(key).await?.unwrap_or_default();
    match value {
        "" => store.delete(key).await?,
        value => store.set(key, value).await?,
    }

    let before = String::from_utf8_lossy(&before);
    let keys = store.get_keys().await.collect().await?.join(",");
    Ok(format!("{before};{};{keys}", store.exists(key).await?))
}
