//! The routes of accounts and profiles.

use axum::Json;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode};
use oprc::{Class, Row};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use super::{Created, Envelope, Reply};
use crate::account::{self, Account, Changes};
use crate::error::{Error, Result};
use crate::session::{self, Viewer};
use crate::views::{self, Author, Profile};

#[derive(Deserialize)]
pub struct Input {
    #[serde(flatten)]
    changes: Changes,
    password: Option<String>,
}

#[derive(Row, Serialize)]
#[row(class = Account)]
struct Me {
    email: String,
    username: String,
    bio: Option<String>,
    image: Option<String>,
}

fn user_reply(id: &str, token: Option<&str>) -> Reply {
    let mut user = json!(Account::object(id).row::<Me>());
    user["token"] = json!(token);
    Ok(Json(json!({ "user": user })))
}

/// Saves an account. A new password ends all its sessions, so the result is then a new token.
fn save(id: &str, Input { changes, password }: Input) -> Result<Option<String>> {
    let hash = password.as_deref().map(session::hash_password);
    let version = match Account::try_at(id).save(changes, hash.transpose()?) {
        Ok(saved) => saved?,
        Err(error) if error.is_unique_violation() => {
            let is_email = error.violated_index() == Some("by-email");
            let field = if is_email { "email" } else { "username" };
            return Err(Error::Taken(field.into()));
        }
        Err(error) => panic!("cannot save the account: {error}"),
    };
    Ok(password.map(|_| session::start(id, version)))
}

pub async fn register(Json(Envelope { mut input }): Json<Envelope<Input>>) -> Created {
    // A missing value is refused like an empty value.
    input.changes.email.get_or_insert_default();
    input.changes.username.get_or_insert_default();
    input.password.get_or_insert_default();

    let id = Uuid::new_v4().to_string();
    let token = save(&id, input)?;
    Ok((StatusCode::CREATED, user_reply(&id, token.as_deref())?))
}

pub async fn log_in(Json(Envelope { input }): Json<Envelope<Input>>) -> Reply {
    let email = input.changes.email.unwrap_or_default();
    let (id, token) = session::log_in(&email, &input.password.unwrap_or_default())?;
    user_reply(&id, Some(&token))
}

pub async fn current_user(viewer: Viewer, headers: HeaderMap) -> Reply {
    user_reply(&viewer.id, session::token_of(&headers))
}

pub async fn update_user(
    viewer: Viewer,
    headers: HeaderMap,
    Json(Envelope { input }): Json<Envelope<Input>>,
) -> Reply {
    let token = save(&viewer.id, input)?;
    user_reply(&viewer.id, token.as_deref().or(session::token_of(&headers)))
}

fn author_named(name: String) -> Result<Author> {
    let author = account::named(name)?.select::<Author>().first();
    author.ok_or_else(|| Error::NotFound("profile".into()))
}

fn profile_reply(author: Author, following: bool) -> Reply {
    Ok(Json(json!({ "profile": Profile { author, following } })))
}

pub async fn profile(viewer: Option<Viewer>, Path(name): Path<String>) -> Reply {
    let Profile { author, following } = views::profile(author_named(name)?, viewer.as_ref());
    profile_reply(author, following)
}

pub async fn follow(viewer: Viewer, Path(name): Path<String>) -> Reply {
    let author = author_named(name)?;
    Account::at(&viewer.id).follow(author.id.clone())?;
    profile_reply(author, true)
}

pub async fn unfollow(viewer: Viewer, Path(name): Path<String>) -> Reply {
    let author = author_named(name)?;
    Account::at(&viewer.id).unfollow(&author.id);
    profile_reply(author, false)
}
