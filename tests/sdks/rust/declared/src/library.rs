//! Two classes for the operators, rows and aggregates of queries.

use std::collections::BTreeSet;

use oprc::{Aggregate, Class, FieldMap, Json, Lazy, Query, Row, context, json};
use rust_decimal::Decimal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[oprc::class]
#[derive(Default)]
pub struct Writer {
    name: String,
    prizes: FieldMap<u32>,
}

#[oprc::class]
#[derive(Default)]
pub struct Book {
    writer: String,
    editor: Option<String>,
    readers: Vec<String>,
    tags: Lazy<BTreeSet<String>>,
    year: u32,
    sold: u64,
    price: Option<Decimal>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Draft {
    pub writer: String,
    pub editor: Option<String>,
    pub readers: Vec<String>,
    pub tags: BTreeSet<String>,
    pub year: u32,
    pub sold: u64,
    pub price: Option<Decimal>,
}

#[derive(Serialize, Row)]
#[row(class = Writer)]
struct Named {
    name: String,
}

#[derive(Serialize, Row)]
#[row(class = Book)]
struct Listed {
    #[row(id)]
    id: String,
    #[row(version)]
    version: u64,
    #[row(field = tags)]
    topics: BTreeSet<String>,
    #[row(include)]
    writer: Named,
    #[row(include)]
    editor: Option<Named>,
    #[row(include)]
    readers: Vec<Named>,
}

fn books_by(writers: &[String]) -> Query<Book> {
    let by_writers = Book::query().filter(Book::FIELDS.writer.is_in(writers));
    by_writers.descending(Book::FIELDS.year)
}

#[oprc::methods]
impl Writer {
    /// Returns whether the writer existed before.
    pub fn join(&mut self, name: String) -> bool {
        self.name = name;
        self.prizes.insert("debut", 1);
        context::exists()
    }

    /// Returns the name as an include and as a read of this object see it after the change.
    pub fn rename(&mut self, name: String) -> [Option<String>; 2] {
        self.name = name;
        let book = books_by(&[context::id()]).select::<Listed>().first();
        let read = Self::object(context::id()).get(Self::FIELDS.name);
        [book.map(|book| book.writer.name), read]
    }

    /// Deletes the writer, and returns whether the other writer exists.
    pub fn leave(&mut self, other: &str) -> bool {
        oprc::delete_object();
        Self::object(other).exists()
    }

    /// Has the name of a function of `Object`.
    pub fn exists(&self) -> bool {
        context::exists()
    }

    #[readonly]
    pub fn look_up(id: &str) -> Json {
        let writer = Self::object(id);
        let prizes = ["debut", "other"].map(|key| writer.get(Self::FIELDS.prizes.entry(key)));
        json!([writer.exists(), writer.row::<Named>(), prizes])
    }

    /// Returns the code of the problem that a call of this id has.
    pub fn try_call(id: &str) -> Option<String> {
        match Self::try_at(id).exists() {
            Err(oprc::CallError::Problem { code, .. }) => Some(code),
            _ => None,
        }
    }

    pub fn call(id: &str) -> bool {
        Self::at(id).exists()
    }
}

#[oprc::methods]
impl Book {
    /// Returns the copies that the writer has sold of books with a price, with this change.
    pub fn publish(&mut self, draft: Draft) -> u128 {
        (self.writer, self.editor, self.readers) = (draft.writer, draft.editor, draft.readers);
        (self.year, self.sold, self.price) = (draft.year, draft.sold, draft.price);
        self.tags = draft.tags.into();
        let priced = books_by(&[self.writer.clone()]).retain(Self::FIELDS.price.is_some());
        priced.aggregate(Self::FIELDS.sold.sum_as())
    }

    #[readonly]
    pub fn page(writers: Vec<String>, offset: u64) -> Json {
        let query = books_by(&writers).offset(offset).select::<Listed>();
        json!({ "books": query.find(2).items, "count": query.count() })
    }

    /// The books with these ids that have one of the tags, or are not from before the year.
    #[readonly]
    pub fn among(ids: Vec<String>, tags: Vec<String>, year: u32) -> Vec<String> {
        let is_wanted = (Self::FIELDS.tags.has_any(&tags)).or(!Self::FIELDS.year.lt(&year));
        Self::query().ids(ids).retain(is_wanted).all().ids()
    }

    #[readonly]
    pub fn statistics(writers: Vec<String>) -> Json {
        let (books, f) = (books_by(&writers), Self::FIELDS);
        let prices = (f.price.sum(), f.price.avg::<Decimal>());
        let years = (f.year.min(), f.year.max(), f.year.avg::<f64>());
        let by_tag = books.group_by(f.tags.elements());
        let by_editor = books.group_by(f.editor).descending(f.year.sum());
        json!({
            "total": books.aggregate((Aggregate::count(), prices, years)),
            "tags": by_tag.descending(Aggregate::count()).limit(1).count(),
            "editors": by_editor.aggregate(f.price.sum()),
        })
    }

    #[readonly]
    pub fn sold(writers: Vec<String>) -> u64 {
        books_by(&writers).aggregate(Self::FIELDS.sold.sum())
    }

    /// No index begins with the year.
    #[readonly]
    pub fn count_of_year(year: u32) -> u64 {
        Self::query().filter(Self::FIELDS.year.eq(&year)).count()
    }
}
