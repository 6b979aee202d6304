//! Compares the keywords of JSON Schema that restrict the values of one JSON type, such as
//! `pattern` and `minimum`. Part of `Feature::NarrowerTypes`.
//!
//! The catalog compares while it applies an entry, so the result must not depend on the version of
//! a library. Patterns are therefore compared as text, and a changed pattern counts as narrower.

use serde_json::Value;

/// The JSON type that a pair of keywords applies to, and the keywords for its least and its
/// greatest size.
const SIZES: [(&str, &str, &str); 3] = [
    ("string", "minLength", "maxLength"),
    ("array", "minItems", "maxItems"),
    ("object", "minProperties", "maxProperties"),
];
/// The keywords that bound a number.
const BOUNDS: [Bound; 4] = [
    Bound::new("minimum", Side::Lower, false),
    Bound::new("exclusiveMinimum", Side::Lower, true),
    Bound::new("maximum", Side::Upper, false),
    Bound::new("exclusiveMaximum", Side::Upper, true),
];
/// The keywords that are neither in [`SIZES`] nor in [`BOUNDS`].
const OTHER_KEYWORDS: [&str; 5] = ["pattern", "multipleOf", "uniqueItems", "contains", "not"];

#[derive(Clone, Copy, PartialEq)]
enum Side {
    Lower,
    Upper,
}

#[derive(Clone, Copy)]
struct Bound {
    keyword: &'static str,
    side: Side,
    is_exclusive: bool,
}

impl Bound {
    const fn new(keyword: &'static str, side: Side, is_exclusive: bool) -> Self {
        Self {
            keyword,
            side,
            is_exclusive,
        }
    }

    /// The last integer that this bound allows, if its keyword has the value `limit`.
    #[allow(clippy::cast_possible_truncation)] // the cast of a whole number only saturates
    fn last_integer(self, limit: &Value) -> Option<i128> {
        let (floor, ceiling) = if let Some(exact) = integer(limit) {
            (exact, exact)
        } else {
            let limit = limit.as_f64()?;
            (limit.floor() as i128, limit.ceil() as i128)
        };
        Some(match (self.side, self.is_exclusive) {
            (Side::Lower, false) => ceiling,
            (Side::Lower, true) => floor.saturating_add(1),
            (Side::Upper, false) => floor,
            (Side::Upper, true) => ceiling.saturating_sub(1),
        })
    }
}

/// Whether a schema has one of the keywords that this module compares.
pub(super) fn has_constraints(node: &Value) -> bool {
    let sizes = SIZES.into_iter().flat_map(|(_, min, max)| [min, max]);
    let bounds = BOUNDS.into_iter().map(|bound| bound.keyword);
    let mut keywords = sizes.chain(bounds).chain(OTHER_KEYWORDS);
    keywords.any(|keyword| node.get(keyword).is_some())
}

/// The values of one JSON type that a schema allows.
pub(super) struct Constraints<'a> {
    /// The schema of the type, and the union or reference around it. A value satisfies both.
    pub nodes: [&'a Value; 2],
    /// The keyword `type`, or `any`.
    pub kind: &'a str,
    /// The only value, if there is just one.
    pub constant: Option<&'a Value>,
    /// The range that the format of an integer implies.
    pub integers: (i128, i128),
    /// The format of a list implies that its items are distinct.
    pub is_set: bool,
}

impl<'a> Constraints<'a> {
    /// Returns a keyword of `reader` that can reject one of these values, and the keyword's value.
    pub(super) fn narrowed_by<'b>(
        &self,
        reader: &Constraints<'b>,
    ) -> Option<(&'static str, &'b Value)> {
        let unmet = |keyword: &'static str, is_met: &dyn Fn(&Value) -> bool| {
            let value = reader.values(keyword).find(|value| !is_met(value))?;
            Some((keyword, value))
        };
        let size = SIZES.into_iter().find_map(|(kind, min, max)| {
            let (least, greatest) = self.can_be(kind).then(|| self.sizes(min, max))?;
            unmet(min, &|limit| limit.as_u64().is_none_or(|it| it <= least))
                .or_else(|| unmet(max, &|limit| limit.as_u64().is_none_or(|it| it >= greatest)))
        });
        let bound = || {
            let mut bounds = BOUNDS.into_iter();
            bounds.find_map(|bound| unmet(bound.keyword, &|limit| self.is_within(bound, limit)))
        };
        let other = || {
            let mut keywords = OTHER_KEYWORDS.into_iter();
            keywords.find_map(|keyword| unmet(keyword, &|value| self.satisfy(keyword, value)))
        };
        size.or_else(bound).or_else(other)
    }

    fn values(&self, keyword: &'static str) -> impl Iterator<Item = &'a Value> + use<'a> {
        let nodes = self.nodes.into_iter();
        nodes.filter_map(move |node| node.get(keyword))
    }

    fn can_be(&self, kind: &str) -> bool {
        self.kind == kind || self.kind == "any"
    }

    /// The least and the greatest size of the values, by the keywords `min` and `max`.
    fn sizes(&self, min: &'static str, max: &'static str) -> (u64, u64) {
        if let Some(text) = self.constant.and_then(Value::as_str) {
            let length = text.chars().count() as u64;
            return (length, length);
        }
        let least = self.values(min).filter_map(Value::as_u64).max();
        let greatest = self.values(max).filter_map(Value::as_u64).min();
        (least.unwrap_or(0), greatest.unwrap_or(u64::MAX))
    }

    /// The least and the greatest value of an integer type.
    fn integer_range(&self) -> (i128, i128) {
        let (mut least, mut greatest) = self.integers;
        for bound in BOUNDS {
            let limits = self.values(bound.keyword);
            for last in limits.filter_map(|limit| bound.last_integer(limit)) {
                match bound.side {
                    Side::Lower => least = least.max(last),
                    Side::Upper => greatest = greatest.min(last),
                }
            }
        }
        (least, greatest)
    }

    /// Whether each value satisfies `bound`, whose keyword has the value `limit`.
    fn is_within(&self, bound: Bound, limit: &Value) -> bool {
        if self.kind == "integer" {
            let (least, greatest) = self.integer_range();
            return bound
                .last_integer(limit)
                .is_none_or(|last| match bound.side {
                    Side::Lower => last <= least,
                    Side::Upper => last >= greatest,
                });
        }
        let Some(limit) = limit.as_f64().filter(|_| self.can_be("number")) else {
            return true;
        };
        let implies = |own: &Value, is_exclusive: bool| {
            own.as_f64().is_some_and(|own| {
                let (low, high) = match bound.side {
                    Side::Lower => (limit, own),
                    Side::Upper => (own, limit),
                };
                low < high || (low <= high && (is_exclusive || !bound.is_exclusive))
            })
        };
        let mut own_bounds = BOUNDS.into_iter().filter(|own| own.side == bound.side);
        self.constant.is_some_and(|it| implies(it, false))
            || own_bounds.any(|own| {
                let mut limits = self.values(own.keyword);
                limits.any(|limit| implies(limit, own.is_exclusive))
            })
    }

    /// Whether each value satisfies one of [`OTHER_KEYWORDS`], which has this `value`.
    fn satisfy(&self, keyword: &'static str, value: &Value) -> bool {
        if self.values(keyword).any(|own| own == value) {
            return true;
        }
        match keyword {
            "pattern" => !self.can_be("string"),
            "contains" => !self.can_be("array"),
            "uniqueItems" => *value != true || self.is_set || !self.can_be("array"),
            "multipleOf" => self.are_multiples_of(value),
            _ => value.get("const").is_some_and(|it| self.exclude(it)),
        }
    }

    fn are_multiples_of(&self, divisor: &Value) -> bool {
        if self.kind != "integer" && !self.can_be("number") {
            return true;
        }
        let steps = self.values("multipleOf").chain(self.constant);
        let mut steps = steps
            .filter_map(integer)
            .chain((self.kind == "integer").then_some(1));
        integer(divisor).is_some_and(|it| steps.any(|step| step.checked_rem(it) == Some(0)))
    }

    /// Whether no value equals `excluded`. Rust's signed `NonZero` types exclude 0 in this way.
    fn exclude(&self, excluded: &Value) -> bool {
        match (self.kind, integer(excluded)) {
            ("integer", Some(excluded)) => {
                let (least, greatest) = self.integer_range();
                !(least..=greatest).contains(&excluded)
            }
            ("null", _) => !excluded.is_null(),
            ("any" | "integer" | "number", _) => false,
            _ => excluded.is_number() || self.constant.is_some_and(|own| own != excluded),
        }
    }
}

fn integer(value: &Value) -> Option<i128> {
    let signed = value.as_i64().map(i128::from);
    signed.or(value.as_u64().map(i128::from))
}
