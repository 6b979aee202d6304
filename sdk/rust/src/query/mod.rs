//! Queries for objects by the values of their fields.

mod aggregate;
mod condition;
mod field;
mod numbers;
mod object;
mod request;
mod result;
mod rows;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeSet;
use std::marker::PhantomData;

pub use self::aggregate::{
    Aggregate, Aggregates, Elements, GroupKey, GroupOrder, Groups, Summable,
};
pub use self::condition::{Condition, IndexCondition, Predicate};
pub use self::field::{Field, Ordered};
pub use self::object::Object;
use self::request::{Columns, Criteria, Request, Start, add_path};
use self::result::{Count, Objects};
pub use self::rows::{Found, Included, Page, Row, Rows, Selection, Source};
use self::values::Origin;
use crate::calls::Callee;
use crate::value::Value;

/// A query for objects of the class `C`, which it returns as rows of the type `R`. The class needs
/// an index for its [`filter`](Self::filter) and its order: `[[class.index]]` in its manifest.
///
/// A query in a writing method sees the changes that the method has made so far. The query borrows
/// `self` for that, so no field can be borrowed mutably while a query of the method's class runs.
///
/// ```no_run
/// use oprc::{Class, Row};
///
/// #[oprc::class]
/// #[derive(Default)]
/// struct Order {
///     status: String,
///     due: u64,
///     total: u64,
/// }
/// # #[oprc::methods]
/// # impl Order {}
///
/// #[derive(Row)]
/// #[row(class = Order)]
/// struct Due {
///     #[row(id)]
///     id: String,
///     due: u64,
/// }
///
/// let open = Order::query().filter(Order::FIELDS.status.is_in(["new", "paid"]));
/// let total: u64 = open.aggregate(Order::FIELDS.total.sum());
/// let latest: Vec<Due> = open.descending(Order::FIELDS.due).select().find(50).items;
/// ```
#[must_use = "`find`, `all`, `first`, `exists`, `count` or `aggregate` runs the query"]
pub struct Query<C, R = Found<C>> {
    origin: Origin,
    criteria: Criteria,
    columns: Columns,
    start: Start,
    types: PhantomData<(C, fn() -> R)>,
}

impl<C> Query<C> {
    pub(crate) fn new(class: String) -> Self
    where
        C: Callee,
    {
        Self {
            origin: Origin::of::<C>(),
            criteria: Criteria {
                class,
                ..Criteria::default()
            },
            columns: Columns::default(),
            start: Start::default(),
            types: PhantomData,
        }
    }

    /// Returns this field with each object, for [`Found::get`].
    pub fn with<T: Value>(mut self, field: Field<C, T>) -> Self {
        add_path(&mut self.columns.fields, &field.key);
        self
    }
}

impl<C, R: Row<Class = C>> Query<C, R> {
    /// Finds only objects that meet this condition, and all earlier ones. An index must serve these
    /// conditions; [`Self::retain`] takes any others.
    pub fn filter(mut self, condition: impl IndexCondition<C>) -> Self {
        let it = condition.into_condition().comparison;
        let comparisons = self.criteria.conditions.entry(it.field).or_default();
        comparisons.add(it.operator, it.operand);
        self
    }

    /// Keeps only the objects for which this predicate holds, and all earlier ones (a residual
    /// filter). It needs no index, because the host checks each object that [`Self::filter`] or
    /// [`Self::ids`] finds. A query that would check more than 32,000 objects ends the call with
    /// `missing-index`.
    pub fn retain(mut self, predicate: impl Into<Predicate<C>>) -> Self {
        let filter = predicate.into().filter;
        self.criteria.filter = Some(match self.criteria.filter.take() {
            Some(earlier) => earlier.and(filter),
            None => filter,
        });
        self
    }

    /// Finds only the objects with these ids, of which there can be 10,000 (a multi-get). The query
    /// then needs no index. Without an order, it returns the objects in the order of their ids in
    /// the list. It skips an id without an object, and a repeated id.
    pub fn ids(mut self, ids: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let ids = ids.into_iter().map(|id| id.as_ref().to_owned());
        match &mut self.criteria.ids {
            Some(earlier) => {
                let ids = BTreeSet::from_iter(ids);
                earlier.retain(|id| ids.contains(id));
            }
            None => self.criteria.ids = Some(ids.collect()),
        }
        self
    }

    /// Orders the objects by this field, smallest first. A later order breaks its ties.
    pub fn ascending<T: Ordered>(self, field: Field<C, T>) -> Self {
        field.check_order();
        self.order("", &field.key)
    }

    /// Like [`Self::ascending`], but largest first.
    pub fn descending<T: Ordered>(self, field: Field<C, T>) -> Self {
        field.check_order();
        self.order("-", &field.key)
    }

    fn order(mut self, sign: &str, key: &str) -> Self {
        self.criteria.order.push([sign, key].concat());
        self
    }

    /// Returns each object as an `S`, with the fields and the included objects that `S` declares.
    pub fn select<S: Row<Class = C>>(self) -> Query<C, S> {
        Query {
            origin: self.origin,
            criteria: self.criteria,
            columns: rows::columns_of::<S>(),
            start: self.start,
            types: PhantomData,
        }
    }

    /// Continues after an earlier page. It cancels an earlier [`Self::offset`], because that page
    /// has skipped those objects already.
    #[allow(clippy::needless_pass_by_value)] // it takes `Page::next` as it is
    pub fn after(mut self, next: Vec<u8>) -> Self {
        self.start = Start {
            after: Some(result::encode_cursor(&next)),
            offset: None,
        };
        self
    }

    /// Skips the first 0 to 1,000,000 matches. The cost grows with the offset, which it does not
    /// with [`Self::after`].
    pub fn offset(mut self, offset: u64) -> Self {
        self.start.offset = (offset > 0).then_some(offset);
        self
    }

    /// Allows reading all objects of the class if no index fits. That works only up to 1,000
    /// objects in a partition, so it is for a class that stays small.
    pub fn scan(mut self) -> Self {
        self.criteria.scan = true;
        self
    }

    /// Lets a transaction commit even if the result has changed in the meantime. That avoids
    /// retries, so use it for a result on which no invariant depends.
    pub fn snapshot(mut self) -> Self {
        self.criteria.snapshot = true;
        self
    }

    /// Returns the first `limit` objects, 1 to 10,000. The page is shorter only if no more follow.
    ///
    /// Without a fitting index or [`Self::scan`], it ends the call with the problem
    /// `missing-index`, which has the lines to add to the manifest.
    #[track_caller]
    pub fn find(&self, limit: u32) -> Rows<R> {
        self.rows(&self.page_request(Some(limit)).run())
    }

    /// Returns all objects that meet the conditions. It fails like [`Self::find`], and if the
    /// result has more than 10,000 objects or 8 MiB.
    #[track_caller]
    pub fn all(&self) -> Rows<R> {
        self.rows(&self.page_request(None).run())
    }

    /// Returns the first object, if there is one. It fails like [`Self::find`].
    #[track_caller]
    pub fn first(&self) -> Option<R> {
        self.find(1).items.pop()
    }

    /// Returns whether any object meets the conditions, regardless of [`Self::offset`] and
    /// [`Self::after`]. It fails like [`Self::find`].
    #[track_caller]
    pub fn exists(&self) -> bool {
        let request = Request {
            limit: Some(1),
            ..Request::new(&self.criteria)
        };
        let result = request.run();
        !result::parse::<Objects<'_>>(&result).items.is_empty()
    }

    /// Returns the number of all objects that meet the conditions, regardless of [`Self::offset`]
    /// and [`Self::after`]. It uses the same index as [`Self::find`], and fails like it.
    #[track_caller]
    pub fn count(&self) -> u64 {
        result::parse::<Count>(&self.count_request().run()).count
    }

    /// Computes an [`Aggregate`], or a tuple of them, over the objects that [`Self::count`] counts.
    #[track_caller]
    pub fn aggregate<A: Aggregates<C>>(&self, aggregates: A) -> A::Output {
        aggregate::total(&self.criteria, self.origin, &aggregates)
    }

    /// Groups the objects that [`Self::count`] counts: by a field, by the
    /// [elements](Field::elements) of a list, or by a tuple of up to four such keys.
    pub fn group_by<K: GroupKey<C>>(&self, key: K) -> Groups<C, K> {
        Groups::new(self.criteria.clone(), self.origin, key)
    }

    fn page_request(&self, limit: Option<u32>) -> Request<'_> {
        Request {
            columns: Some(&self.columns),
            start: Some(&self.start),
            limit,
            ..Request::new(&self.criteria)
        }
    }

    fn count_request(&self) -> Request<'_> {
        Request {
            count: true,
            ..Request::new(&self.criteria)
        }
    }

    fn rows(&self, result: &str) -> Rows<R> {
        let Objects { items, next } = result::parse(result);
        let (keys, origin) = (&self.columns.fields, self.origin);
        let row = |item| R::from_source(&Source { item, keys, origin });
        Rows {
            items: items.iter().map(row).collect(),
            next: next.as_deref().map(result::decode_cursor),
        }
    }
}

// A derived `Clone` would require that the class and the row are `Clone`.
impl<C, R> Clone for Query<C, R> {
    fn clone(&self) -> Self {
        Self {
            origin: self.origin,
            criteria: self.criteria.clone(),
            columns: self.columns.clone(),
            start: self.start.clone(),
            types: PhantomData,
        }
    }
}
