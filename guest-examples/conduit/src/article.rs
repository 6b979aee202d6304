//! Articles.

use chrono::{DateTime, Utc};
use oprc::{Class, Due, Lazy, context, delete_object};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::comment::{self, Comment};
use crate::error::{Error, Result, checked, ensure};
use crate::favorite::Favorite;

/// A list by author and tag checks each article of the author, and `retain` checks up to 32,000.
const ARTICLES_OF_AUTHOR_MAX: u64 = 10_000;
pub const TAGS_MAX: usize = 10;

/// An article. The id is random, because the slug follows the title.
#[oprc::class]
#[derive(Default)]
pub struct Article {
    pub slug: String,
    pub title: String,
    pub description: String,
    pub body: Lazy<String>,
    pub tags: Vec<String>,
    /// The id of an account.
    pub author: String,
    pub created_at: DateTime<Utc>,
    pub updated_at: DateTime<Utc>,
    /// The API numbers the comments of an article.
    last_comment: u64,
}

/// `None` keeps a value.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Edit {
    pub title: Option<String>,
    pub description: Option<String>,
    pub body: Option<String>,
    pub tag_list: Option<Vec<String>>,
}

#[oprc::methods]
impl Article {
    #[atomic]
    pub fn publish(&mut self, author: &str, mut edit: Edit) -> Result<()> {
        let own = Self::query().filter(Self::FIELDS.author.eq(author));
        let count = own.descending(Self::FIELDS.created_at).count();
        ensure(count < ARTICLES_OF_AUTHOR_MAX, "articles", "are too many")?;

        // A missing text is refused like an empty text.
        for text in [&mut edit.title, &mut edit.description, &mut edit.body] {
            text.get_or_insert_default();
        }
        self.author = author.into();
        self.created_at = context::now().into();
        self.apply(edit, self.created_at)
    }

    pub fn edit(&mut self, user: &str, edit: Edit) -> Result<()> {
        self.check_author(user)?;
        self.apply(edit, context::now().into())
    }

    pub fn delete(&mut self, user: &str) -> Result<()> {
        self.check_author(user)?;
        delete_object();
        Favorite::message(context::id(), Due::Now).sweep();
        Comment::message(context::id(), Due::Now).sweep();
        Ok(())
    }

    /// Returns the id of the new comment.
    #[atomic]
    pub fn add_comment(&mut self, author: &str, body: String) -> Result<String> {
        check_exists()?;
        self.last_comment += 1;
        let id = comment::id_of(&context::id(), self.last_comment);
        Comment::at(&id).post(&context::id(), self.last_comment, author, body)?;
        Ok(id)
    }

    fn apply(&mut self, edit: Edit, now: DateTime<Utc>) -> Result<()> {
        if let Some(title) = edit.title {
            self.title = checked("title", title, 200)?;
            self.slug = slug_of(&self.title, &context::id());
        }
        if let Some(description) = edit.description {
            self.description = checked("description", description, 500)?;
        }
        if let Some(body) = edit.body {
            self.body = checked("body", body, 100_000)?.into();
        }
        if let Some(mut tags) = edit.tag_list {
            tags.sort();
            tags.dedup();
            ensure(tags.len() <= TAGS_MAX, "tagList", "has too many tags")?;
            let tags = tags.into_iter().map(|tag| checked("tagList", tag, 40));
            self.tags = tags.collect::<Result<_>>()?;
        }
        self.updated_at = now;
        Ok(())
    }

    fn check_author(&self, user: &str) -> Result<()> {
        check_exists()?;
        if self.author != user {
            return Err(Error::Forbidden("article".into()));
        }
        Ok(())
    }
}

/// A call that races with the deletion of the article must not create the article again.
fn check_exists() -> Result<()> {
    context::exists().then_some(()).ok_or_else(not_found)
}

pub fn not_found() -> Error {
    Error::NotFound("article".into())
}

/// The words of the title, and a part of the id, so that articles can have the same title.
fn slug_of(title: &str, id: &str) -> String {
    let title = title.to_lowercase();
    let words = title.split(|c: char| !c.is_alphanumeric());
    let parts = words
        .filter(|word| !word.is_empty())
        .chain(id.split('-').take(1));
    parts.collect::<Vec<_>>().join("-")
}

/// Returns the query for the article with this slug.
pub fn with_slug(slug: String) -> Result<oprc::Query<Article>> {
    let slug = checked("slug", slug, 1_000)?;
    Ok(Article::query().filter(Article::FIELDS.slug.eq(&slug)))
}
