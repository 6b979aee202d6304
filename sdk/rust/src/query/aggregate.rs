//! Counts, sums, averages, minima and maxima, and their groups.

use std::any::type_name;
use std::marker::PhantomData;
use std::ops::Add;

use super::field::{Field, Ordered};
use super::numbers;
use super::request::{Aggregation, Criteria, Request, add_path};
use super::result::{self, Aggregated, Group, Values, malformed};
use super::values::Origin;
use crate::failure::abort;
use crate::json;
use crate::value::Value;

/// A value of the type `T` that is computed over objects of the class `C`: [`Self::count`], or the
/// result of a method of [`Field`] such as [`Field::sum`]. All but the count ignore `None`.
#[must_use = "pass it to `aggregate`"]
pub struct Aggregate<C, T> {
    function: &'static str,
    /// The path of the field; none for the count.
    path: Option<String>,
    read: fn(&Group<'_>, &str, Origin) -> T,
    class: PhantomData<fn(C)>,
}

/// The elements of a list or set as the key of a group, from [`Field::elements`].
#[must_use = "pass it to `group_by`"]
pub struct Elements<C, T>(Field<C, T>);

/// The matches of a query in groups with the key `K`, from
/// [`Query::group_by`](super::Query::group_by). The groups ascend by their keys by default.
#[must_use = "`count` or `aggregate` runs the query"]
pub struct Groups<C, K> {
    criteria: Criteria,
    origin: Origin,
    key: K,
    aggregation: Aggregation,
    class: PhantomData<C>,
}

/// An [`Aggregate`] of the class `C`, or a tuple of them.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an aggregate of `{C}`",
    note = "pass `Aggregate::count()`, a value such as `FIELDS.total.sum()`, or a tuple of these"
)]
pub trait Aggregates<C> {
    /// The computed value, or the tuple of the values.
    type Output;

    #[doc(hidden)]
    fn add_to(&self, aggregation: &mut Aggregation);

    #[doc(hidden)]
    fn read_from(&self, group: &Group<'_>, origin: Origin) -> Self::Output;
}

/// A [`Field`] of the class `C`, the [elements](Field::elements) of a list, or a tuple of these.
#[diagnostic::on_unimplemented(
    message = "objects of `{C}` cannot be grouped by `{Self}`",
    note = "pass a field such as `FIELDS.status`, `FIELDS.tags.elements()`, or a tuple of these"
)]
pub trait GroupKey<C> {
    /// The value of the key.
    type Output;

    #[doc(hidden)]
    fn add_to(&self, aggregation: &mut Aggregation);

    #[doc(hidden)]
    fn read_from(&self, group: &Group<'_>, origin: Origin) -> Self::Output;
}

/// An [`Aggregate`] of the class `C`, or one part of the key, by which groups can be ordered.
#[diagnostic::on_unimplemented(
    message = "groups of `{C}` cannot be ordered by `{Self}`",
    note = "pass an aggregate such as `Aggregate::count()`, or a field of `group_by` whose type has `PartialOrd`"
)]
pub trait GroupOrder<C> {
    /// Requests the value, and returns its name in the order.
    #[doc(hidden)]
    fn order_name(&self, aggregation: &mut Aggregation) -> String;
}

/// A type of numbers, or an `Option` of such a type. The compiler infers `Form`, which only keeps
/// the implementations from overlapping.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no addition, so a sum cannot have this type",
    note = "name the type of the sum, as in `sum_as::<u64>()`"
)]
pub trait Summable<Form> {
    /// The type without the `Option`.
    type Sum: Value;
}

#[diagnostic::do_not_recommend]
impl<T: Value + Add<Output = T>> Summable<()> for T {
    type Sum = T;
}

#[diagnostic::do_not_recommend]
impl<T: Value + Add<Output = T>> Summable<Option<()>> for Option<T> {
    type Sum = T;
}

impl<C> Aggregate<C, u64> {
    /// The number of objects.
    pub fn count() -> Self {
        Self {
            function: "count",
            path: None,
            read: |group, _, _| group.count,
            class: PhantomData,
        }
    }
}

impl<C, T> Clone for Aggregate<C, T> {
    fn clone(&self) -> Self {
        Self {
            path: self.path.clone(),
            ..*self
        }
    }
}

impl<C, T: Value> Field<C, T> {
    /// The sum of the field, in the field's type; 0 without values.
    ///
    /// The host adds exactly. A sum of `f32` or `f64` is then rounded to the nearest float. Any
    /// other sum that its type cannot hold exactly ends the call.
    pub fn sum<Form>(&self) -> Aggregate<C, T::Sum>
    where
        T: Summable<Form>,
    {
        self.sum_as()
    }

    /// Like [`Self::sum`], in another type, such as `u128` for a field of `u64`.
    pub fn sum_as<S: Value>(&self) -> Aggregate<C, S> {
        self.aggregate("sum", |group, path, _| {
            let json = json_of(&group.sum, path);
            numbers::exact(json).unwrap_or_else(|| {
                abort(&format!(
                    "the sum of {path} is {json}, which {} cannot hold exactly; name a wider type \
                     with `sum_as`",
                    type_name::<S>()
                ))
            })
        })
    }

    /// The average of the field as an `A`, such as `f64` or `Decimal`; none without values. The
    /// host computes 34 significant digits, which `A` can round.
    pub fn avg<A: Value>(&self) -> Aggregate<C, Option<A>> {
        self.aggregate("avg", |group, path, _| {
            let json = non_null(&group.avg, path)?;
            Some(numbers::rounded(json).unwrap_or_else(|| {
                abort(&format!(
                    "the average of {path} is {json}, which {} cannot hold; use f64 or a decimal",
                    type_name::<A>()
                ))
            }))
        })
    }

    /// The least value of the field; none without values.
    pub fn min(&self) -> Aggregate<C, Option<T>>
    where
        T: Ordered,
    {
        self.check_order();
        self.aggregate("min", |group, path, origin| {
            non_null(&group.min, path).map(|json| read_value(json, path, origin, ""))
        })
    }

    /// The greatest value of the field; none without values.
    pub fn max(&self) -> Aggregate<C, Option<T>>
    where
        T: Ordered,
    {
        self.check_order();
        self.aggregate("max", |group, path, origin| {
            non_null(&group.max, path).map(|json| read_value(json, path, origin, ""))
        })
    }

    /// The elements of a list or set, for [`Query::group_by`](super::Query::group_by). An object
    /// counts once in the group of each of its elements, and in no group if it has none.
    pub fn elements(&self) -> Elements<C, T::Item>
    where
        T: IntoIterator,
    {
        Elements(self.followed_by("", ""))
    }

    fn aggregate<U>(
        &self,
        function: &'static str,
        read: fn(&Group<'_>, &str, Origin) -> U,
    ) -> Aggregate<C, U> {
        Aggregate {
            function,
            path: Some(self.key.to_string()),
            read,
            class: PhantomData,
        }
    }
}

impl<C, K: GroupKey<C>> Groups<C, K> {
    pub(super) fn new(criteria: Criteria, origin: Origin, key: K) -> Self {
        let mut aggregation = Aggregation::default();
        key.add_to(&mut aggregation);
        Self {
            criteria,
            origin,
            key,
            aggregation,
            class: PhantomData,
        }
    }

    /// Orders the groups by an aggregate or by a part of their key, smallest first. A later order
    /// breaks its ties.
    pub fn ascending(self, by: impl GroupOrder<C>) -> Self {
        self.order("", &by)
    }

    /// Like [`Self::ascending`], but largest first.
    pub fn descending(self, by: impl GroupOrder<C>) -> Self {
        self.order("-", &by)
    }

    fn order(mut self, sign: &str, by: &dyn GroupOrder<C>) -> Self {
        let name = by.order_name(&mut self.aggregation);
        self.aggregation.order.push([sign, &name].concat());
        self
    }

    /// Returns only the first `limit` groups.
    pub fn limit(mut self, limit: u32) -> Self {
        self.aggregation.limit = Some(limit);
        self
    }

    /// Returns the key of each group with the number of its objects.
    #[track_caller]
    pub fn count(&self) -> Vec<(K::Output, u64)> {
        self.aggregate(Aggregate::count())
    }

    /// Returns the key of each group with its aggregates. It fails like
    /// [`Query::find`](super::Query::find), and if there are more than 10,000 groups.
    #[track_caller]
    pub fn aggregate<A: Aggregates<C>>(&self, aggregates: A) -> Vec<(K::Output, A::Output)> {
        let mut aggregation = self.aggregation.clone();
        aggregates.add_to(&mut aggregation);
        let result = run(&self.criteria, &aggregation);
        let groups = result::parse::<Aggregated<'_>>(&result).groups;
        let read = |group| {
            let key = self.key.read_from(group, self.origin);
            (key, aggregates.read_from(group, self.origin))
        };
        groups.iter().map(read).collect()
    }
}

/// Computes aggregates over all matches.
#[track_caller]
pub(super) fn total<C, A: Aggregates<C>>(
    criteria: &Criteria,
    origin: Origin,
    aggregates: &A,
) -> A::Output {
    let mut aggregation = Aggregation::default();
    aggregates.add_to(&mut aggregation);
    let result = run(criteria, &aggregation);
    match &result::parse::<Aggregated<'_>>(&result).groups[..] {
        [group] => aggregates.read_from(group, origin),
        _ => malformed(&"an aggregate without `group_by` has one group"),
    }
}

#[track_caller]
fn run(criteria: &Criteria, aggregation: &Aggregation) -> String {
    let request = Request {
        aggregate: Some(aggregation),
        ..Request::new(criteria)
    };
    request.run()
}

impl<C, T> Aggregates<C> for Aggregate<C, T> {
    type Output = T;

    fn add_to(&self, aggregation: &mut Aggregation) {
        if let Some(path) = &self.path {
            let paths = aggregation.functions.entry(self.function).or_default();
            add_path(paths, path);
        }
    }

    fn read_from(&self, group: &Group<'_>, origin: Origin) -> T {
        (self.read)(group, self.path.as_deref().unwrap_or_default(), origin)
    }
}

impl<C, T: Value> GroupKey<C> for Field<C, T> {
    type Output = T;

    fn add_to(&self, aggregation: &mut Aggregation) {
        add_path(&mut aggregation.group_by, &self.key);
    }

    fn read_from(&self, group: &Group<'_>, origin: Origin) -> T {
        let hint =
            "; group by `elements()` of a list, and by `optional()` if a value can be missing";
        read_value(json_of(&group.key, &self.key), &self.key, origin, hint)
    }
}

impl<C, T: Value> GroupKey<C> for Elements<C, T> {
    type Output = T;

    fn add_to(&self, aggregation: &mut Aggregation) {
        self.0.add_to(aggregation);
    }

    fn read_from(&self, group: &Group<'_>, origin: Origin) -> T {
        self.0.read_from(group, origin)
    }
}

impl<C, T> GroupOrder<C> for Aggregate<C, T> {
    fn order_name(&self, aggregation: &mut Aggregation) -> String {
        self.add_to(aggregation);
        let path = self.path.as_deref().unwrap_or_default();
        format!("{}({path})", self.function)
    }
}

impl<C, T: Ordered> GroupOrder<C> for Field<C, T> {
    fn order_name(&self, _: &mut Aggregation) -> String {
        self.check_order();
        self.key.to_string()
    }
}

impl<C, T: Ordered> GroupOrder<C> for Elements<C, T> {
    fn order_name(&self, aggregation: &mut Aggregation) -> String {
        self.0.order_name(aggregation)
    }
}

/// Implements [`Aggregates`] or [`GroupKey`] for tuples.
macro_rules! tuples {
    ($name:ident: $(($($part:ident $index:tt),+))+) => {$(
        impl<C, $($part: $name<C>),+> $name<C> for ($($part,)+) {
            type Output = ($($part::Output,)+);

            fn add_to(&self, aggregation: &mut Aggregation) {
                $(self.$index.add_to(aggregation);)+
            }

            fn read_from(&self, group: &Group<'_>, origin: Origin) -> Self::Output {
                ($(self.$index.read_from(group, origin),)+)
            }
        }
    )+};
}

tuples!(GroupKey: (A 0, B 1) (A 0, B 1, D 2) (A 0, B 1, D 2, E 3));
tuples!(Aggregates:
    (A 0, B 1)
    (A 0, B 1, D 2)
    (A 0, B 1, D 2, E 3)
    (A 0, B 1, D 2, E 3, F 4)
    (A 0, B 1, D 2, E 3, F 4, G 5)
    (A 0, B 1, D 2, E 3, F 4, G 5, H 6)
    (A 0, B 1, D 2, E 3, F 4, G 5, H 6, I 7)
);

fn json_of<'r>(values: &Values<'r>, path: &str) -> &'r str {
    let json = values.get(path).map(|&json| json.get());
    json.unwrap_or_else(|| malformed(&format_args!("a group lacks the value of {path}")))
}

fn non_null<'r>(values: &Values<'r>, path: &str) -> Option<&'r str> {
    Some(json_of(values, path)).filter(|json| *json != "null")
}

/// Reads a stored value of a field. If it is no `T`, the call ends with an error and the `hint`.
fn read_value<T: Value>(json: &str, path: &str, origin: Origin, hint: &str) -> T {
    let value = json::parse(json.as_bytes()).unwrap_or_else(|error| {
        let expected = type_name::<T>();
        abort(&format!(
            "the field {path} of a group is no {expected}: {error}{hint}"
        ))
    });
    origin.check(&"a group", path, json.as_bytes(), &value);
    value
}
