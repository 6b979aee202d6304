//! Generates random requests that the host must accept, and names the features that each one uses.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _, SliceRandom as _};
use serde_json::{Map, Value, json};

use super::fields::{FIELDS, Field, INDEXES, OBJECTS, Type, field};

const OPERATORS: &str = "eq ne lt lte gt gte starts_with has search in has_any";
const OTHER_FEATURES: &str = "index scan ids ids+where ids+order in+order has_any+order order \
    -order order-by-in $or $and $not fields offset limit offset+limit include:parent \
    include:related count covered uncovered sum avg min max group_by group_by:tags \
    aggregate:order aggregate:limit";
const SEARCHES: [&str; 6] = ["red", "ta", "RED ch", "lamp gr", "air", ""];
const PREFIXES: [&str; 7] = ["", "o", "open", "Zo", "Rom", "p1", "it'"];

/// The names of all features that requests can have.
pub(super) fn all_features() -> Vec<String> {
    let operators = ["where", "filter"].into_iter().flat_map(|member| {
        let names = OPERATORS.split(' ');
        names.map(move |operator| format!("{member}:{operator}"))
    });
    let others = OTHER_FEATURES.split_whitespace().map(str::to_owned);
    operators.chain(others).collect()
}

pub(super) struct Request {
    pub(super) json: Value,
    pub(super) features: BTreeSet<String>,
}

pub(super) fn any_request(rng: &mut StdRng) -> Request {
    let mut generator = Generator {
        rng,
        json: json!({}),
        features: BTreeSet::new(),
    };
    generator.generate();
    Request {
        json: generator.json,
        features: generator.features,
    }
}

struct Generator<'r> {
    rng: &'r mut StdRng,
    json: Value,
    features: BTreeSet<String>,
}

impl Generator<'_> {
    fn generate(&mut self) {
        let index = self.source();
        if self.rng.random_bool(0.4) {
            self.json["filter"] = self.filter(2);
        }
        match self.rng.random_range(0..10) {
            0 => self.set("count", json!(true)),
            1..5 => self.aggregate(index),
            _ => self.page(),
        }
    }

    /// Sets a member of the request, and notes the feature of that name.
    fn set(&mut self, member: &str, value: Value) {
        self.json[member] = value;
        self.note(member);
    }

    fn note(&mut self, feature: &str) {
        self.features.insert(feature.to_owned());
    }

    /// Returns the fields of the index that serves the request, if there is such an index.
    fn source(&mut self) -> &'static [&'static str] {
        match self.rng.random_range(0..10) {
            0..2 => self.ids(),
            2..4 => {
                // A scan accepts the requests that some index could serve.
                let fields = self.some_fields(4, |field| field.path != "related");
                let index: Vec<_> = fields.into_iter().map(|it| self.signed(it.path)).collect();
                self.fit(&index);
                self.set("scan", json!(true));
            }
            _ => {
                let index = *INDEXES.choose(self.rng).unwrap();
                self.fit(&index.iter().map(ToString::to_string).collect::<Vec<_>>());
                self.note("index");
                return index;
            }
        }
        &[]
    }

    /// The ids include missing, repeated and impossible ones.
    fn ids(&mut self) {
        let mut ids = Vec::new();
        for _ in 0..*[0, 1, 5, 25, 25, 25].choose(self.rng).unwrap() {
            ids.push(match self.rng.random_range(0..30) {
                0 => String::new(),
                1 => "x".repeat(300),
                2 => "a\nb".to_owned(),
                _ => format!("p{}", self.rng.random_range(0..OBJECTS + 5)),
            });
        }
        self.set("ids", json!(ids));

        if self.rng.random_bool(0.4) {
            self.note("ids+where");
            let first = FIELDS.choose(self.rng).unwrap();
            self.json["where"][first.path] = self.any_condition("where", first);
            for second in self.some_fields(1, |it| it.is_ordered() && it.path != first.path) {
                if self.rng.random() {
                    self.json["where"][second.path] = self.range("where", second);
                }
            }
        }
        if self.rng.random() {
            self.note("ids+order");
            let fields = self.some_fields(3, Field::is_ordered);
            let order = fields.into_iter().map(|it| self.signed(it.path)).collect();
            self.order(order);
        }
    }

    /// Sets `where` and `order` so that an index with these fields serves the request.
    fn fit(&mut self, index: &[String]) {
        let searched = index.iter().position(|it| field(it).kind == Type::Words);
        let least = searched.map_or(0, |position| position + 1);
        let selected = self.rng.random_range(least..=index.len().min(2).max(least));
        let (selected, rest) = index.split_at(selected);

        let mut order = Vec::new();
        let mut multiple = None;
        for signed in selected {
            let field = field(signed);
            let is_multiple = searched.is_none() && multiple.is_none() && self.rng.random();
            self.json["where"][field.path] = self.selection("where", field, is_multiple);
            if is_multiple {
                multiple = Some(if field.is_ordered() { "in" } else { "has_any" });
                if field.is_ordered() && self.rng.random_bool(0.3) {
                    self.note("order-by-in");
                    order.push(signed.clone());
                }
            }
        }

        let rest: Vec<_> = rest
            .iter()
            .take_while(|it| field(it).is_ordered())
            .collect();
        if let Some(first) = rest.first()
            && order.is_empty()
            && self.rng.random()
        {
            self.json["where"][field(first).path] = self.range("where", field(first));
        }
        let ordered = self.rng.random_range(0..=rest.len() + 1);
        order.extend(rest.into_iter().take(ordered).cloned());
        if self.rng.random() {
            order = order.iter().map(|it| reversed(it)).collect();
        }
        if let Some(operator) = multiple.filter(|_| !order.is_empty()) {
            self.note(&format!("{operator}+order"));
        }
        self.order(order);
    }

    fn order(&mut self, order: Vec<String>) {
        if let Some(first) = order.first() {
            self.note(if first.starts_with('-') {
                "-order"
            } else {
                "order"
            });
            self.json["order"] = order.into();
        }
    }

    fn any_condition(&mut self, member: &str, field: &Field) -> Value {
        if field.is_ordered() && self.rng.random_bool(0.6) {
            return self.range(member, field);
        }
        let is_multiple = self.rng.random();
        self.selection(member, field, is_multiple)
    }

    /// A condition that selects one value or several values. `member` is `where` or `filter`.
    fn selection(&mut self, member: &str, field: &Field, is_multiple: bool) -> Value {
        let count = *[0, 1, 2, 3, 3, 4, 6].choose(self.rng).unwrap();
        let values: Vec<_> = (0..count).map(|_| self.value_or_null(field)).collect();
        let (operator, value) = match (field.kind, is_multiple) {
            (Type::Words, _) => ("search", json!(SEARCHES.choose(self.rng))),
            (Type::List, true) => ("has_any", values.into()),
            (Type::List, false) => ("has", field.any_value(self.rng)),
            (_, true) => ("in", values.into()),
            (_, false) => ("eq", self.value_or_null(field)),
        };
        self.note(&format!("{member}:{operator}"));
        if operator == "eq" && self.rng.random() {
            value
        } else {
            json!({ operator: value })
        }
    }

    /// One or two conditions that select no single value.
    fn range(&mut self, member: &str, field: &Field) -> Value {
        let mut operators = vec!["ne", "lt", "lte", "gt", "gte"];
        if field.kind == Type::Text {
            operators.extend(["starts_with"; 3]);
        }
        let mut conditions = Map::new();
        for _ in 0..*[1, 1, 2].choose(self.rng).unwrap() {
            let operator = *operators.choose(self.rng).unwrap();
            let value = match operator {
                "ne" => self.value_or_null(field),
                "starts_with" => json!(PREFIXES.choose(self.rng)),
                _ => {
                    let mut values = std::iter::repeat_with(|| field.any_value(self.rng));
                    values.find(|value| !value.is_null()).unwrap()
                }
            };
            self.note(&format!("{member}:{operator}"));
            conditions.insert(operator.to_owned(), value);
        }
        conditions.into()
    }

    fn value_or_null(&mut self, field: &Field) -> Value {
        if field.is_ordered() && self.rng.random_bool(0.1) {
            Value::Null
        } else {
            field.any_value(self.rng)
        }
    }

    /// A filter whose logical operators are nested at most `depth` deep.
    fn filter(&mut self, depth: usize) -> Value {
        let mut filter = Map::new();
        for _ in 0..*[0, 1, 1, 1, 1, 1, 2, 2].choose(self.rng).unwrap() {
            if depth == 0 || self.rng.random() {
                let field = FIELDS.choose(self.rng).unwrap();
                let entry = filter.entry(field.path);
                entry.or_insert_with(|| self.any_condition("filter", field));
                continue;
            }
            let operator = *["$or", "$or", "$and", "$not"].choose(self.rng).unwrap();
            if filter.contains_key(operator) {
                continue;
            }
            let operands = if operator == "$not" {
                self.filter(depth - 1)
            } else {
                let count = *[0, 1, 2, 2, 2, 3].choose(self.rng).unwrap();
                (0..count).map(|_| self.filter(depth - 1)).collect()
            };
            self.note(operator);
            filter.insert(operator.to_owned(), operands);
        }
        filter.into()
    }

    fn page(&mut self) {
        if self.rng.random_bool(0.6) {
            let fields = self.returned_fields();
            self.set("fields", fields);
        }
        let (has_limit, has_offset) = (self.rng.random_bool(0.6), self.rng.random_bool(0.4));
        if has_limit {
            let limit = json!([1, 2, 3, 7, 20].choose(self.rng));
            self.set("limit", limit);
        }
        if has_offset {
            let offset = json!([0, 1, 1, 2, 5, 17].choose(self.rng));
            self.set("offset", offset);
        }
        if has_limit && has_offset {
            self.note("offset+limit");
        }
        for path in ["parent", "related"] {
            if self.rng.random_bool(0.25) {
                // The caller adds the class, whose name differs between runs.
                self.json["include"][path] = json!({ "fields": self.returned_fields() });
                self.note(&format!("include:{path}"));
            }
        }
    }

    fn returned_fields(&mut self) -> Value {
        let fields = self.some_fields(4, |field| !field.path.contains('#'));
        fields.iter().map(|field| field.path).collect()
    }

    /// Half of the aggregates over an index use only the fields of that index.
    fn aggregate(&mut self, index: &[&str]) {
        let is_covered = !index.is_empty() && self.json["filter"].is_null() && self.rng.random();
        self.note(if is_covered { "covered" } else { "uncovered" });
        let is_usable = |it: &Field| !is_covered || index.iter().any(|x| field(x).path == it.path);

        let mut aggregate = json!({});
        let mut terms = vec!["count()".to_owned()];
        let mut keys = self.some_fields(3, |it| is_usable(it) && it.is_ordered());
        keys.truncate(*[0, 1, 1, 2, 3].choose(self.rng).unwrap());
        if is_usable(field("tags")) && self.rng.random_bool(0.25) {
            self.note("group_by:tags");
            keys.push(field("tags"));
            keys.shuffle(self.rng);
        }
        if !keys.is_empty() {
            self.note("group_by");
            aggregate["group_by"] = keys.iter().map(|key| key.path).collect();
            terms.extend(keys.iter().map(|key| key.path.to_owned()));
        }

        for function in ["sum", "avg", "min", "max"] {
            let is_extreme = matches!(function, "min" | "max");
            let fits = |it: &Field| it.is_numeric() || (is_extreme && it.is_ordered());
            let fields = self.some_fields(2, |it| is_usable(it) && fits(it));
            if fields.is_empty() || self.rng.random() {
                continue;
            }
            self.note(function);
            aggregate[function] = fields.iter().map(|it| it.path).collect();
            // SQLite divides in floating point, so it can order only the averages of small numbers.
            let is_small = |it: &Field| matches!(it.path, "serial" | "weight");
            let sortable = fields.iter().filter(|it| function != "avg" || is_small(it));
            terms.extend(sortable.map(|it| format!("{function}({})", it.path)));
        }

        if !keys.is_empty() && self.rng.random() {
            self.note("aggregate:order");
            terms.shuffle(self.rng);
            terms.truncate(self.rng.random_range(1..=2));
            aggregate["order"] = terms.iter().map(|term| self.signed(term)).collect();
        }
        if !keys.is_empty() && self.rng.random_bool(0.3) {
            self.note("aggregate:limit");
            aggregate["limit"] = json!(self.rng.random_range(1..=4));
        }
        self.json["aggregate"] = aggregate;
    }

    /// From one to `most` different fields in a random order, if there are `wanted` fields.
    fn some_fields(&mut self, most: usize, wanted: impl Fn(&Field) -> bool) -> Vec<&'static Field> {
        let count = self.rng.random_range(1..=most);
        let candidates = FIELDS.iter().filter(|field| wanted(field));
        let mut fields = candidates.sample(self.rng, count);
        fields.shuffle(self.rng);
        fields
    }

    fn signed(&mut self, term: &str) -> String {
        if self.rng.random() {
            reversed(term)
        } else {
            term.to_owned()
        }
    }
}

fn reversed(term: &str) -> String {
    term.strip_prefix('-')
        .map_or_else(|| format!("-{term}"), str::to_owned)
}
