//! The routes of the API.

mod articles;
mod users;

use axum::http::StatusCode;
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::Value;

use crate::error::Result;

type Reply = Result<Json<Value>>;
type Created = Result<(StatusCode, Json<Value>)>;

/// The body of a request, such as `{"user": {...}}`.
#[derive(Deserialize)]
struct Envelope<T> {
    #[serde(rename = "user", alias = "article", alias = "comment")]
    input: T,
}

pub fn router() -> Router {
    use {articles::*, users::*};

    Router::new()
        .route("/api/users", post(register))
        .route("/api/users/login", post(log_in))
        .route("/api/user", get(current_user).put(update_user))
        .route("/api/profiles/{name}", get(profile))
        .route("/api/profiles/{name}/follow", post(follow).delete(unfollow))
        .route("/api/articles", get(list).post(publish))
        .route("/api/articles/feed", get(feed))
        .route("/api/articles/{slug}", get(read).put(edit).delete(remove))
        .route("/api/articles/{slug}/favorite", post(mark).delete(unmark))
        .route("/api/articles/{slug}/comments", get(comments).post(comment))
        .route("/api/articles/{slug}/comments/{id}", delete(remove_comment))
        .route("/api/tags", get(tags))
}
