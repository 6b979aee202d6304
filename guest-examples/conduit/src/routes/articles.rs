//! The routes of articles, favorites, comments and tags.

use axum::Json;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use oprc::Class;
use serde::Deserialize;
use serde_json::json;
use uuid::Uuid;

use super::{Created, Envelope, Reply};
use crate::article::{self, Article, Edit};
use crate::comment::{self, Comment};
use crate::error::Result;
use crate::favorite::{self, Favorite};
use crate::session::Viewer;
use crate::views::{self, Filter, List, Paging};

fn id_of(slug: String) -> Result<String> {
    let found = article::with_slug(slug)?.first();
    Ok(found.ok_or_else(article::not_found)?.id)
}

fn article_reply(id: &str, viewer: &Viewer) -> Reply {
    let article = views::article(Article::query().ids([id]), Some(viewer))?;
    Ok(Json(json!({ "article": article })))
}

pub async fn list(
    viewer: Option<Viewer>,
    Query(filter): Query<Filter>,
    Query(paging): Query<Paging>,
) -> Result<Json<List>> {
    views::list(filter, paging, viewer.as_ref()).map(Json)
}

pub async fn feed(viewer: Viewer, Query(paging): Query<Paging>) -> Result<Json<List>> {
    views::feed(paging, &viewer).map(Json)
}

pub async fn tags() -> Reply {
    Ok(Json(json!({ "tags": views::popular_tags() })))
}

pub async fn read(viewer: Option<Viewer>, Path(slug): Path<String>) -> Reply {
    let article = views::article(article::with_slug(slug)?, viewer.as_ref())?;
    Ok(Json(json!({ "article": article })))
}

pub async fn publish(viewer: Viewer, Json(body): Json<Envelope<Edit>>) -> Created {
    let id = Uuid::new_v4().to_string();
    Article::at(&id).publish(&viewer.id, body.input)?;
    Ok((StatusCode::CREATED, article_reply(&id, &viewer)?))
}

pub async fn edit(
    viewer: Viewer,
    Path(slug): Path<String>,
    Json(body): Json<Envelope<Edit>>,
) -> Reply {
    let id = id_of(slug)?;
    Article::at(&id).edit(&viewer.id, body.input)?;
    article_reply(&id, &viewer)
}

pub async fn remove(viewer: Viewer, Path(slug): Path<String>) -> Result<StatusCode> {
    Article::at(id_of(slug)?).delete(&viewer.id)?;
    Ok(StatusCode::NO_CONTENT)
}

pub async fn mark(viewer: Viewer, Path(slug): Path<String>) -> Reply {
    let id = id_of(slug)?;
    Favorite::at(favorite::id_of(&viewer.id, &id)).add(&viewer.id, &id)?;
    article_reply(&id, &viewer)
}

pub async fn unmark(viewer: Viewer, Path(slug): Path<String>) -> Reply {
    let id = id_of(slug)?;
    Favorite::at(favorite::id_of(&viewer.id, &id)).remove();
    article_reply(&id, &viewer)
}

pub async fn comments(
    viewer: Option<Viewer>,
    Path(slug): Path<String>,
    Query(paging): Query<Paging>,
) -> Reply {
    let query = Comment::query().filter(Comment::FIELDS.article.eq(&id_of(slug)?));
    let comments = views::comments(query, paging, viewer.as_ref())?;
    Ok(Json(json!({ "comments": comments })))
}

#[derive(Deserialize)]
pub struct NewComment {
    body: String,
}

pub async fn comment(
    viewer: Viewer,
    Path(slug): Path<String>,
    Json(Envelope { input }): Json<Envelope<NewComment>>,
) -> Created {
    let id = Article::at(id_of(slug)?).add_comment(&viewer.id, input.body)?;
    let query = Comment::query().ids([id]);
    let comment = views::comments(query, Paging::default(), Some(&viewer))?.pop();
    Ok((StatusCode::CREATED, Json(json!({ "comment": comment }))))
}

pub async fn remove_comment(
    viewer: Viewer,
    Path((slug, number)): Path<(String, u64)>,
) -> Result<StatusCode> {
    Comment::at(comment::id_of(&id_of(slug)?, number)).delete(&viewer.id)?;
    Ok(StatusCode::NO_CONTENT)
}
