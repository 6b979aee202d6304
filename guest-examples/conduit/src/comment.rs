//! The comments on articles.

use chrono::{DateTime, Utc};
use oprc::{Class, Due, context, delete_object};

use crate::error::{Error, Result, checked};

#[oprc::class]
#[derive(Default)]
pub struct Comment {
    /// The id of an article.
    pub article: String,
    pub number: u64,
    /// The id of an account.
    pub author: String,
    pub body: String,
    pub created_at: DateTime<Utc>,
}

pub fn id_of(article: &str, number: u64) -> String {
    format!("{article}:{number}")
}

#[oprc::methods]
impl Comment {
    pub fn post(&mut self, article: &str, number: u64, author: &str, body: String) -> Result<()> {
        *self = Self {
            article: article.into(),
            number,
            author: author.into(),
            body: checked("body", body, 1_000)?,
            created_at: context::now().into(),
        };
        Ok(())
    }

    pub fn delete(&mut self, user: &str) -> Result<()> {
        if !context::exists() {
            return Err(Error::NotFound("comment".into()));
        }
        if self.author != user {
            return Err(Error::Forbidden("comment".into()));
        }
        delete_object();
        Ok(())
    }

    pub fn remove(&mut self) {
        delete_object();
    }

    /// Removes the comments of a deleted article, as `Favorite::sweep` removes its favorites.
    #[private]
    pub fn sweep(&mut self) {
        let article = context::id();
        let query = Self::query().filter(Self::FIELDS.article.eq(&article));
        let page = query.find(50);
        for comment in &page.items {
            Self::at(&comment.id).remove();
        }
        if page.next.is_some() {
            Self::message(article, Due::Now).sweep();
        }
    }
}
