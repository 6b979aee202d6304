//! Which user has marked which article.

use oprc::{Class, Due, context, delete_object};

use crate::article::{self, Article};
use crate::error::{Result, ensure};

/// A list of a user's favorites reads all of them.
const FAVORITES_OF_USER_MAX: u64 = 1_000;

/// Each favorite is an object, so an article can have any number of them.
#[oprc::class]
#[derive(Default)]
pub struct Favorite {
    pub user: String,
    pub article: String,
}

pub fn id_of(user: &str, article: &str) -> String {
    format!("{user}:{article}")
}

#[oprc::methods]
impl Favorite {
    /// The transaction keeps both checks true until the commit.
    #[atomic]
    pub fn add(&mut self, user: &str, article: &str) -> Result<()> {
        if !Article::object(article).exists() {
            return Err(article::not_found());
        }
        self.user = user.into();
        self.article = article.into();
        let count = Self::query().filter(Self::FIELDS.user.eq(user)).count();
        ensure(count <= FAVORITES_OF_USER_MAX, "favorites", "are too many")
    }

    pub fn remove(&mut self) {
        delete_object();
    }

    /// Removes the favorites of a deleted article, 50 in each turn. The message is addressed to the
    /// id of the article, which no favorite has, and it creates no object.
    #[private]
    pub fn sweep(&mut self) {
        let article = context::id();
        let query = Self::query().filter(Self::FIELDS.article.eq(&article));
        let page = query.find(50);
        for favorite in &page.items {
            Self::at(&favorite.id).remove();
        }
        if page.next.is_some() {
            Self::message(article, Due::Now).sweep();
        }
    }
}
