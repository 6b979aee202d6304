//! Refuses the writes whose values an index cannot hold at a bounded cost. Otherwise one writer
//! could make the queries of all other callers slow, or make them fail.

use bytes::Bytes;

use super::definition::IndexField;
use super::value_keys::push_value;
use super::{search_terms, words};
use crate::catalog::Index;
use crate::error::{Code, Problem};
use crate::limits::{
    INDEX_BEGINNINGS_MAX, INDEX_LIST_ELEMENTS_MAX, INDEX_ROWS_BYTES_MAX, INDEX_VALUE_BYTES_MAX,
    INDEXED_VALUE_BYTES_MAX,
};
use crate::scalar::Scalar;
use crate::wire::FieldWrite;

/// A write of at most this size to each field passes without a look at the object's other fields.
const SMALL_CONTENT_BYTES: usize = 64;

/// What the value of one field takes in an index.
#[derive(Clone, Copy)]
struct ValueSize {
    /// The bytes of its longest string or number; those of the whole field if it has words.
    longest: usize,
    /// The rows for its elements or search terms. `None` for a text that is too long to search.
    rows: Option<usize>,
    /// Its bytes in each row of another field.
    key_bytes: usize,
}

impl ValueSize {
    fn of<'c>(field: IndexField<'c>, content: Option<&'c [u8]>) -> Self {
        let value = field.value(content);
        if field.is_words {
            let longest = content.map_or(0, <[u8]>::len);
            let is_short = longest <= INDEXED_VALUE_BYTES_MAX;
            let terms = is_short.then(|| search_terms::indexed(&value)).flatten();
            return Self {
                longest,
                rows: terms.map(|terms| terms.len()),
                key_bytes: 1,
            };
        }

        let mut key = Vec::new();
        push_value(&mut key, field, &value);
        let elements = value.elements();
        let rows = Some(elements.len());
        let lengths = elements.chain([value]).map(|value| match value {
            Scalar::Text(text) => text.len(),
            Scalar::Number(number) => number.len(),
            _ => 0,
        });
        Self {
            longest: lengths.max().unwrap_or(0),
            rows,
            key_bytes: key.len(),
        }
    }

    /// How the value exceeds a limit, and what to do about that. `before` is the size of the
    /// stored value, which can be older than the index, and may then stay or shrink.
    fn excess(self, field: IndexField<'_>, before: Self) -> Option<(String, &'static str)> {
        if field.is_words {
            let is_no_larger = before.rows.is_none() && self.longest <= before.longest;
            (self.rows.is_none() && !is_no_larger).then(|| long_text(search_terms::TERMS_MAX))
        } else if self.longest > INDEX_VALUE_BYTES_MAX.max(before.longest) {
            let limit = format!(
                "it has {} bytes, and an indexed string may have {INDEX_VALUE_BYTES_MAX} bytes",
                self.longest
            );
            let hint = "index a shorter copy of the value in another field, or list the field in \
                        `words` to search it";
            Some((limit, hint))
        } else if self.rows > before.rows.max(Some(INDEX_LIST_ELEMENTS_MAX)) {
            let limit = format!("an indexed list may have {INDEX_LIST_ELEMENTS_MAX} elements");
            Some((limit, "make each element an object of its own"))
        } else {
            None
        }
    }
}

/// The bytes that the rows of elements and search terms take for the values of the other fields.
fn repeated_bytes(sizes: &[ValueSize]) -> usize {
    let key_bytes: usize = sizes.iter().map(|size| size.key_bytes).sum();
    let repeated = sizes
        .iter()
        .filter_map(|size| Some(size.rows? * (key_bytes - size.key_bytes)));
    repeated.max().unwrap_or(0)
}

impl Index {
    /// Checks that the index can hold the values in `writes`. `stored` returns the content of a
    /// field before the writes. With `keeps_fields`, the fields that are not written remain.
    ///
    /// # Errors
    /// `payload-too-large` with the field and the limit; those of `stored`.
    pub fn check_writes(
        &self,
        writes: &[FieldWrite],
        keeps_fields: bool,
        stored: impl Fn(&str) -> Result<Option<Bytes>, Problem>,
    ) -> Result<(), Problem> {
        let written = |field: IndexField<'_>| {
            let write = writes.iter().rfind(|write| write.key == field.key());
            write.map(|write| write.value.as_deref())
        };
        let is_large = |field: &IndexField<'_>| {
            let content = written(*field).flatten();
            content.is_some_and(|content| content.len() > SMALL_CONTENT_BYTES)
        };
        let mut large = self.parsed_fields().filter(is_large).peekable();
        if large.peek().is_none() {
            return Ok(());
        }
        if !self.has_rules() {
            let is_too_long = |field: &IndexField<'_>| {
                let content = written(*field).flatten().unwrap_or_default();
                field.is_words && words::indexed(content, field.pointer()).is_none()
            };
            return match large.find(is_too_long) {
                Some(field) => Err(self.refusal(field.path, long_text(INDEX_BEGINNINGS_MAX))),
                None => Ok(()),
            };
        }

        let stored_size = |field: IndexField<'_>| -> Result<ValueSize, Problem> {
            Ok(ValueSize::of(field, stored(field.key())?.as_deref()))
        };
        let mut sizes = Vec::new();
        for field in self.parsed_fields() {
            let size = match written(field) {
                None if keeps_fields => stored_size(field)?,
                content => ValueSize::of(field, content.flatten()),
            };
            if size.excess(field, ValueSize::of(field, None)).is_some()
                && let Some(excess) = size.excess(field, stored_size(field)?)
            {
                return Err(self.refusal(field.path, excess));
            }
            sizes.push(size);
        }

        if repeated_bytes(&sizes) <= INDEX_ROWS_BYTES_MAX {
            return Ok(());
        }
        let before: Result<Vec<_>, _> = self.parsed_fields().map(stored_size).collect();
        if repeated_bytes(&sizes) <= repeated_bytes(&before?) {
            return Ok(());
        }
        let limit = format!(
            "the row of each element or word repeats the other fields, and these copies may have \
             {INDEX_ROWS_BYTES_MAX} bytes"
        );
        let hint = "keep long strings out of an index of lists or words";
        Err(self.refusal("the object", (limit, hint)))
    }

    fn refusal(&self, subject: &str, (limit, hint): (String, &str)) -> Problem {
        let name = &self.name;
        let detail = format!("{subject} is too long for the index {name}: {limit}");
        Problem::new(Code::PayloadTooLarge, detail).hint(hint)
    }
}

fn long_text(terms_max: usize) -> (String, &'static str) {
    let limit = format!(
        "a searched field may have {INDEXED_VALUE_BYTES_MAX} bytes, and {terms_max} distinct \
         prefixes of words"
    );
    let hint = "search a shorter copy of the text, or make each part an object";
    (limit, hint)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::catalog::FieldRule;

    /// Checks a write to the field `a` of an object that has the `stored` fields.
    fn check(stored: &Value, written: &Value) -> Result<(), String> {
        let index = Index {
            name: "i".into(),
            fields: vec!["a".into(), "b".into()],
            rules: vec![FieldRule::default(); 2],
            ..Index::default()
        };
        let write = FieldWrite {
            key: "a".into(),
            value: Some(written.to_string().into()),
        };
        let stored = |key: &str| Ok(stored.get(key).map(|value| value.to_string().into()));
        let checked = index.check_writes(&[write], true, stored);
        checked.map_err(|problem| problem.detail)
    }

    fn text(bytes: usize) -> Value {
        "x".repeat(bytes).into()
    }

    fn list(elements: usize) -> Value {
        (0..elements).collect()
    }

    #[test]
    fn strings_and_lists_are_limited() {
        let none = json!({});
        assert_eq!(check(&none, &text(INDEX_VALUE_BYTES_MAX)), Ok(()));
        assert_eq!(check(&none, &list(INDEX_LIST_ELEMENTS_MAX)), Ok(()));
        for (value, limit) in [
            (text(INDEX_VALUE_BYTES_MAX + 1), "4096 bytes"),
            (json!([text(INDEX_VALUE_BYTES_MAX + 1)]), "4096 bytes"),
            (list(INDEX_LIST_ELEMENTS_MAX + 1), "10000 elements"),
        ] {
            let detail = check(&none, &value).unwrap_err();
            assert!(detail.starts_with("a is too long for the index i"));
            assert!(detail.ends_with(limit), "{detail}");
        }
    }

    #[test]
    fn value_from_before_the_index_can_shrink_but_not_grow() {
        let stored = json!({ "a": list(20_000) });
        assert_eq!(check(&stored, &list(19_999)), Ok(()));
        assert!(check(&stored, &list(20_001)).is_err());
    }

    #[test]
    fn long_list_beside_a_long_string_is_refused() {
        let stored = json!({ "b": text(4_000) });
        assert_eq!(check(&stored, &list(1_000)), Ok(()));
        let detail = check(&stored, &list(5_000)).unwrap_err();
        assert!(detail.contains("repeats the other fields"), "{detail}");
    }
}
