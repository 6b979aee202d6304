//! The queries behind the pages, and the JSON of their results.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use oprc::{Aggregate, Class, Query, Row};
use serde::{Deserialize, Serialize};

use crate::account::{self, Account};
use crate::article::{self, Article, TAGS_MAX};
use crate::comment::Comment;
use crate::error::{Result, checked, ensure};
use crate::favorite::{self, Favorite};
use crate::session::Viewer;

/// Tags are counted in this many of the latest articles, because an aggregate has up to 10,000
/// groups.
const ARTICLES_FOR_TAGS: u32 = 10_000 / TAGS_MAX as u32;

#[derive(Clone, Row, Serialize)]
#[row(class = Account)]
pub struct Author {
    #[row(id)]
    #[serde(skip)]
    pub id: String,
    username: String,
    bio: Option<String>,
    image: Option<String>,
}

#[derive(Serialize)]
pub struct Profile {
    #[serde(flatten)]
    pub author: Author,
    pub following: bool,
}

pub fn profile(author: Author, viewer: Option<&Viewer>) -> Profile {
    let following = viewer.is_some_and(|viewer| viewer.following.contains(&author.id));
    Profile { author, following }
}

#[derive(Row, Serialize)]
#[row(class = Article)]
#[serde(rename_all = "camelCase")]
struct Summary {
    #[row(id)]
    #[serde(skip)]
    id: String,
    slug: String,
    title: String,
    description: String,
    #[row(field = tags)]
    tag_list: Vec<String>,
    created_at: DateTime<Utc>,
    updated_at: DateTime<Utc>,
    #[row(include)]
    #[serde(skip)]
    author: Author,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ArticleView {
    #[serde(flatten)]
    summary: Summary,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
    author: Profile,
    favorited: bool,
    favorites_count: u64,
}

/// Adds the favorites to articles, with two queries for any number of articles.
fn with_favorites(articles: Vec<Summary>, viewer: Option<&Viewer>) -> Vec<ArticleView> {
    let f = Favorite::FIELDS;
    let ids = || articles.iter().map(|article| &article.id);
    let favorites = Favorite::query().filter(f.article.is_in(ids()));
    let counts = BTreeMap::from_iter(favorites.group_by(f.article).count());
    let own = viewer.map_or_else(BTreeSet::new, |viewer| {
        let ids = ids().map(|article| favorite::id_of(&viewer.id, article));
        marked_articles(Favorite::query().ids(ids))
    });

    let view = |summary: Summary| ArticleView {
        body: None,
        author: profile(summary.author.clone(), viewer),
        favorited: own.contains(&summary.id),
        favorites_count: counts.get(&summary.id).copied().unwrap_or(0),
        summary,
    };
    articles.into_iter().map(view).collect()
}

#[derive(Row)]
#[row(class = Favorite)]
struct Marked {
    article: String,
}

fn marked_articles(favorites: Query<Favorite>) -> BTreeSet<String> {
    let rows = favorites.select::<Marked>().all();
    rows.into_iter().map(|row| row.article).collect()
}

/// Returns the article that `query` finds, with its body.
pub fn article(query: Query<Article>, viewer: Option<&Viewer>) -> Result<ArticleView> {
    let summary = query.select::<Summary>().first();
    let summary = summary.ok_or_else(article::not_found)?;
    let body = Article::object(&summary.id).get(Article::FIELDS.body);
    let mut view = with_favorites(vec![summary], viewer).remove(0);
    view.body = Some(body.ok_or_else(article::not_found)?);
    Ok(view)
}

#[derive(Default, Deserialize)]
pub struct Paging {
    limit: Option<u32>,
    offset: Option<u64>,
}

impl Paging {
    /// Returns the limit and the offset.
    fn checked(self, default_limit: u32) -> Result<(u32, u64)> {
        let limit = self.limit.unwrap_or(default_limit);
        let offset = self.offset.unwrap_or(0);
        ensure((1..=100).contains(&limit), "limit", "must be 1 to 100")?;
        ensure(offset <= 1_000_000, "offset", "can be at most 1000000")?;
        Ok((limit, offset))
    }
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct List {
    articles: Vec<ArticleView>,
    pub articles_count: u64,
}

/// Returns a page of the articles that `query` finds, the newest first, and their number.
fn page(query: Query<Article>, paging: Paging, viewer: Option<&Viewer>) -> Result<List> {
    let (limit, offset) = paging.checked(20)?;
    let query = query.descending(Article::FIELDS.created_at).offset(offset);
    let query = query.select::<Summary>();
    Ok(List {
        articles: with_favorites(query.find(limit).items, viewer),
        articles_count: query.count(),
    })
}

pub fn feed(paging: Paging, viewer: &Viewer) -> Result<List> {
    let is_followed = Article::FIELDS.author.is_in(&viewer.following);
    page(Article::query().filter(is_followed), paging, Some(viewer))
}

/// `author` and `favorited` are usernames.
#[derive(Default, Deserialize)]
pub struct Filter {
    pub tag: Option<String>,
    pub author: Option<String>,
    pub favorited: Option<String>,
}

pub fn list(filter: Filter, paging: Paging, viewer: Option<&Viewer>) -> Result<List> {
    let f = Article::FIELDS;
    let mut conditions = Vec::new();
    if let Some(name) = filter.author {
        let Some(author) = account::named(name)?.first() else {
            return Ok(List::default());
        };
        conditions.push(f.author.eq(&author.id));
    }
    if let Some(tag) = filter.tag {
        conditions.push(f.tags.has(&checked("tag", tag, 40)?));
    }

    // The favorites or the first condition select the candidates, and `retain` checks the other
    // conditions on each candidate. So a combination of filters needs no index of its own.
    let mut conditions = conditions.into_iter();
    let mut query = Article::query();
    if let Some(name) = filter.favorited {
        let Some(user) = account::named(name)?.first() else {
            return Ok(List::default());
        };
        let favorites = Favorite::query().filter(Favorite::FIELDS.user.eq(&user.id));
        query = query.ids(marked_articles(favorites));
    } else if let Some(condition) = conditions.next() {
        query = query.filter(condition);
    }
    page(conditions.fold(query, Query::retain), paging, viewer)
}

/// Returns the 20 most frequent tags of the latest articles.
pub fn popular_tags() -> Vec<String> {
    let f = Article::FIELDS;
    let latest = Article::query().descending(f.created_at);
    let latest = Article::query().ids(latest.find(ARTICLES_FOR_TAGS).ids());
    let tags = latest.group_by(f.tags.elements());
    let counts = tags.descending(Aggregate::count()).limit(20).count();
    counts.into_iter().map(|(tag, _)| tag).collect()
}

#[derive(Row, Serialize)]
#[row(class = Comment)]
#[serde(rename_all = "camelCase")]
struct CommentRow {
    #[serde(rename = "id")]
    number: u64,
    body: String,
    created_at: DateTime<Utc>,
    #[row(include)]
    #[serde(skip)]
    author: Author,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CommentView {
    #[serde(flatten)]
    comment: CommentRow,
    updated_at: DateTime<Utc>,
    author: Profile,
}

/// Returns a page of the comments that `query` finds, the newest first.
pub fn comments(
    query: Query<Comment>,
    paging: Paging,
    viewer: Option<&Viewer>,
) -> Result<Vec<CommentView>> {
    let (limit, offset) = paging.checked(100)?;
    let query = query.descending(Comment::FIELDS.number).offset(offset);
    let view = |comment: CommentRow| CommentView {
        updated_at: comment.created_at,
        author: profile(comment.author.clone(), viewer),
        comment,
    };
    let page = query.select::<CommentRow>().find(limit);
    Ok(page.into_iter().map(view).collect())
}
