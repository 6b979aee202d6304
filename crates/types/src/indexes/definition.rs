//! The form of indexes in the manifest (`[[class.index]]`), and their validation.

use serde::Deserialize;

use super::ComputedPath;
use crate::catalog::{FieldRule, Index};
use crate::error::{Code, Problem};
use crate::id::{FieldKey, IndexName};
use crate::limits::{
    CLASS_INDEXES_MAX, FIELD_KEY_BYTES_MAX, INDEX_FIELDS_MAX, INDEX_MEMBERS_MAX,
    INDEXED_VALUE_BYTES_MAX,
};
use crate::scalar::{Scalar, first_missing_member, lossy_text_at};
use crate::version::{ClusterVersion, Feature};
use crate::wire::ComparedField;

/// Characters that end a field in a condition or an order, so that no index can have them.
const SEPARATORS: [char; 5] = ['=', '<', '>', '^', ','];

/// A field that an index orders objects by.
///
/// Manifests and queries write it as `due`, as `-due` for descending order, and as `address#/city`
/// for a member of the JSON document in the field `address`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexField<'a> {
    /// The field's key, with the JSON pointer if there is one: `address#/city`.
    pub path: &'a str,
    /// Larger values come first.
    pub is_descending: bool,
    /// Its values are times: see [`super::IndexTime`].
    pub is_time: bool,
    /// The index has its [words](super::words), and not its value.
    pub is_words: bool,
    /// Its default and its collation. `None` in an index [without rules](Index::has_rules).
    pub rule: Option<&'a FieldRule>,
}

impl<'a> IndexField<'a> {
    /// Reads the written form. Any text has a meaning. It says nothing about times or words.
    pub fn parse(text: &'a str) -> Self {
        let descending = text.strip_prefix('-');
        Self {
            is_descending: descending.is_some(),
            ..Self::ascending(descending.unwrap_or(text))
        }
    }

    /// The field with this path, whose plain values are in ascending order.
    pub fn ascending(path: &'a str) -> Self {
        Self {
            path,
            is_descending: false,
            is_time: false,
            is_words: false,
            rule: None,
        }
    }

    /// The field's key.
    pub fn key(self) -> &'a str {
        self.path.split_once('#').map_or(self.path, |(key, _)| key)
    }

    /// The JSON pointer to the value in the field's document; empty for the field itself.
    pub fn pointer(self) -> &'a str {
        self.path.split_once('#').map_or("", |(_, pointer)| pointer)
    }

    /// See [`FieldRule::is_computed`].
    pub fn is_computed(self) -> bool {
        self.rule.is_some_and(|rule| rule.is_computed)
    }

    /// What an object must have stored before the value of this field is known.
    pub fn computed_paths(self) -> impl Iterator<Item = ComputedPath<'a>> {
        let members = self.rule.into_iter().flat_map(|it| &it.computed_members);
        let whole = self.is_computed().then(|| self.key());
        let paths = whole.into_iter().chain(members.map(String::as_str));
        paths.map(ComputedPath::parse)
    }

    /// Whether a missing field counts as a value other than null.
    pub fn has_default(self) -> bool {
        self.value(None) != Scalar::Null
    }

    /// The value that an index has for the `content` of the field. Replicas compute rows from it,
    /// so the result never changes.
    pub fn value(self, content: Option<&'a [u8]>) -> Scalar<'a> {
        let pointer = self.pointer();
        let Some(rule) = self.rule else {
            return match content {
                Some(content) if content.len() <= INDEXED_VALUE_BYTES_MAX => {
                    Scalar::of_field(content, pointer)
                }
                Some([b'[', ..]) if pointer.is_empty() => Scalar::List("[]"),
                _ => Scalar::Null,
            };
        };
        let default = |depth: usize| {
            let json = rule.defaults.get(depth).filter(|json| !json.is_empty());
            json.map_or(Scalar::Null, |json| Scalar::of_field(json.as_bytes(), ""))
        };
        let Some(content) = content else {
            return default(0);
        };

        let value = Scalar::of_field(content, pointer);
        if value != Scalar::Null {
            return value;
        }
        match std::str::from_utf8(content) {
            Ok(json)
                if json.contains("\\u")
                    && let Some(text) = lossy_text_at(json, pointer) =>
            {
                Scalar::Text(text.into())
            }
            Ok(json) if rule.defaults.len() > 1 => {
                first_missing_member(json, pointer).map_or(Scalar::Null, default)
            }
            // Binary data cannot be compared, but it is not a missing value.
            Err(_) if pointer.is_empty() => Scalar::Record,
            _ => Scalar::Null,
        }
    }
}

impl ComparedField {
    /// The field as an ascending index would have it.
    pub fn parsed(&self) -> IndexField<'_> {
        IndexField {
            is_time: self.is_time,
            rule: Some(&self.rule),
            ..IndexField::ascending(&self.path)
        }
    }
}

impl Index {
    /// The fields that the index orders objects by.
    pub fn parsed_fields(&self) -> impl Iterator<Item = IndexField<'_>> {
        let fields = self.fields.iter().map(|field| IndexField::parse(field));
        fields.enumerate().map(|(position, field)| IndexField {
            rule: self.rules.get(position),
            is_time: self.has_times_in(field.path),
            is_words: self.words.iter().any(|path| path == field.path),
            ..field
        })
    }

    /// Whether the index has the defaults, the order, the limits and the words of
    /// `Feature::IndexRules`. An earlier index keeps its rows until its class is deployed again.
    pub fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Whether one of its fields has a [computed](FieldRule::needs_code) initial value.
    pub fn has_computed_field(&self) -> bool {
        self.rules.iter().any(FieldRule::needs_code)
    }

    /// Checks that all hosts can store and build the index.
    ///
    /// # Errors
    /// `conflict` if it needs a later version than the `active` one.
    pub fn check_version(&self, active: ClusterVersion) -> Result<(), Problem> {
        if self.is_unique {
            let user = format!("`unique` in the index {}", self.name);
            return active.require(Feature::UniqueIndexes, &user);
        }
        if self.words.is_empty() {
            return Ok(());
        }
        let user = format!("`words` in the index {}", self.name);
        active.require(Feature::WordSearch, &user)
    }

    fn has_times_in(&self, path: &str) -> bool {
        self.times.iter().any(|time| time == path)
    }
}

/// Whether one of a class's indexes declares that a field has times. All queries of the class then
/// compare it as a time.
pub(super) fn is_time_field(indexes: &[Index], path: &str) -> bool {
    indexes.iter().any(|index| index.has_times_in(path))
}

/// One `[[class.index]]` table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct IndexTable {
    name: String,
    fields: Vec<String>,
    #[serde(default)]
    times: Vec<String>,
    #[serde(default)]
    words: Vec<String>,
    #[serde(default)]
    unique: bool,
}

/// Validates the indexes of a manifest.
///
/// # Errors
/// `invalid` with the name of the index and its error.
pub(crate) fn check_index_tables(tables: Vec<IndexTable>) -> Result<Vec<Index>, Problem> {
    if tables.len() > CLASS_INDEXES_MAX {
        let count = tables.len();
        return Err(invalid(format!(
            "{count} indexes; a class may have {CLASS_INDEXES_MAX}"
        )));
    }
    let mut indexes: Vec<Index> = Vec::with_capacity(tables.len());
    for IndexTable {
        name,
        fields,
        times,
        words,
        unique,
    } in tables
    {
        IndexName::parse(&name)?;
        if unique && !words.is_empty() {
            return Err(invalid(format!(
                "index {name}: a unique index cannot have `words`; declare two indexes"
            )));
        }
        check_fields(&fields).map_err(|error| invalid(format!("index {name}: {error}")))?;
        if indexes.iter().any(|index| index.name == name) {
            return Err(invalid(format!("two indexes have the name {name}")));
        }
        indexes.push(Index {
            name,
            fields,
            times,
            state_version: 0,
            words,
            is_unique: unique,
            rules: Vec::new(),
        });
    }
    for index in &indexes {
        check_times(index, &indexes)
            .and_then(|()| check_words(index))
            .map_err(|error| invalid(format!("index {}: {error}", index.name)))?;
    }
    Ok(indexes)
}

/// A field has the same type in all indexes. Otherwise the result of a query would depend on the
/// index that it reads.
fn check_times(index: &Index, all: &[Index]) -> Result<(), String> {
    if index.parsed_fields().filter(|field| field.is_time).count() != index.times.len() {
        return Err(
            "`times` can only list fields of the index, each once and without a sign".to_owned(),
        );
    }
    match index
        .parsed_fields()
        .find(|field| !field.is_time && is_time_field(all, field.path))
    {
        Some(field) => Err(format!(
            "`times` must list {:?}, as it does in another index",
            field.path
        )),
        None => Ok(()),
    }
}

fn check_words(index: &Index) -> Result<(), String> {
    let is_listed = |field: &IndexField<'_>| field.is_words && !field.is_time;
    if index.parsed_fields().filter(is_listed).count() == index.words.len() {
        return Ok(());
    }
    Err(
        "`words` can only list string fields that are in `fields` too, each once and without a sign"
            .to_owned(),
    )
}

/// Checks that an index can have these fields.
pub(super) fn check_fields(fields: &[String]) -> Result<(), String> {
    if !(1..=INDEX_FIELDS_MAX).contains(&fields.len()) {
        return Err(format!(
            "it has {} fields; allowed are 1 to {INDEX_FIELDS_MAX}",
            fields.len()
        ));
    }
    let paths: Vec<&str> = fields
        .iter()
        .map(|field| IndexField::parse(field).path)
        .collect();
    for (position, path) in paths.iter().enumerate() {
        check_path(path)?;
        if paths[..position].contains(path) {
            return Err(format!("it has the field {path:?} twice"));
        }
    }
    Ok(())
}

pub(super) fn check_path(path: &str) -> Result<(), String> {
    let (key, pointer) = path.split_once('#').unwrap_or((path, "/"));
    FieldKey::parse(key).map_err(|error| error.to_string())?;
    if !pointer.starts_with('/') {
        return Err(format!(
            "{path:?}: a JSON pointer begins with a slash, as in \"address#/city\""
        ));
    }
    let members = pointer.split('/').skip(1).count();
    if members > INDEX_MEMBERS_MAX {
        return Err(format!(
            "{path:?} names {members} members; allowed are {INDEX_MEMBERS_MAX}"
        ));
    }
    if path.len() > FIELD_KEY_BYTES_MAX || path.contains(SEPARATORS) {
        let separators = SEPARATORS.map(String::from).join(" ");
        return Err(format!(
            "{path:?} is not allowed; a field of an index may have {FIELD_KEY_BYTES_MAX} bytes without {separators}"
        ));
    }
    Ok(())
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail).on("parse", "manifest")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    fn parse(text: &str) -> Result<Vec<Index>, String> {
        Manifest::parse(text)
            .map(|manifest| manifest.settings.indexes)
            .map_err(|problem| problem.to_string())
    }

    fn fields(list: &str) -> Result<Vec<Index>, String> {
        parse(&format!(
            "[[class.index]]\nname = \"by-x\"\nfields = [{list}]"
        ))
    }

    #[test]
    fn index_has_a_name_and_fields() {
        let written = vec!["status".into(), "-a/b".into(), "doc#/a/b".into()];
        let index = Index {
            name: "by-x".into(),
            fields: written,
            ..Index::default()
        };
        assert_eq!(
            fields("\"status\", \"-a/b\", \"doc#/a/b\""),
            Ok(vec![index])
        );
        let field = IndexField::parse("-doc#/a/b");
        assert_eq!(
            (field.key(), field.pointer(), field.is_descending),
            ("doc", "/a/b", true)
        );
        let field = IndexField::parse("a/b");
        assert_eq!(
            (field.key(), field.pointer(), field.is_descending),
            ("a/b", "", false)
        );
    }

    #[test]
    fn wrong_fields_are_rejected() {
        for (list, error) in [
            ("\"\"", "field key"),
            ("\"a=b\"", "without = < > ^ ,"),
            ("\"doc#a\"", "begins with a slash"),
            ("\"doc#\"", "begins with a slash"),
            ("\"a\", \"-a\"", "\"a\" twice"),
        ] {
            assert!(fields(list).unwrap_err().contains(error), "{list}");
        }
        assert!(
            parse("[[class.index]]\nname = \"1\"\nfields = [\"a\"]")
                .unwrap_err()
                .contains("index name")
        );
        assert!(
            parse("[[class.index]]\nname = \"a\"")
                .unwrap_err()
                .contains("fields")
        );
    }

    #[test]
    fn unique_index_has_no_words() {
        let index = "[[class.index]]\nname = \"a\"\nfields = [\"b\"]\nunique = true";
        assert!(parse(index).unwrap()[0].is_unique);

        let error = parse(&format!("{index}\nwords = [\"b\"]")).unwrap_err();
        assert!(error.contains("cannot have `words`"), "{error}");
    }

    #[test]
    fn times_are_fields_of_all_indexes_that_have_them() {
        let index = |name: &str, times: &[&str]| {
            format!(
                "[[class.index]]\nname = {name:?}\nfields = [\"n\", \"-due\"]\ntimes = {times:?}\n"
            )
        };
        let indexes = parse(&(index("a", &["due"]) + &index("b", &["due"]))).unwrap();
        assert!(
            indexes[0]
                .parsed_fields()
                .map(|field| field.is_time)
                .eq([false, true])
        );
        for wrong in [&["x"][..], &["-due"], &["due", "due"]] {
            assert!(
                parse(&index("a", wrong))
                    .unwrap_err()
                    .contains("can only list fields of the index")
            );
        }
        let error = parse(&(index("a", &[]) + &index("b", &["due"]))).unwrap_err();
        assert!(
            error.contains("index a: `times` must list \"due\""),
            "{error}"
        );
    }

    #[test]
    fn words_are_fields_of_their_index() {
        let index = |rest: &str| {
            parse(&format!(
                "[[class.index]]\nname = \"a\"\nfields = [\"n\", \"text\"]\n{rest}"
            ))
        };
        let indexes = index("words = [\"text\"]").unwrap();
        let fields = indexes[0].parsed_fields();
        assert!(fields.map(|field| field.is_words).eq([false, true]));
        for wrong in ["words = [\"x\"]", "words = [\"n\"]\ntimes = [\"n\"]"] {
            assert!(
                index(wrong)
                    .unwrap_err()
                    .contains("can only list string fields")
            );
        }
    }

    #[test]
    fn indexes_and_their_fields_are_limited() {
        let list = |count: usize| {
            (0..count)
                .map(|n| format!("\"f{n}\""))
                .collect::<Vec<_>>()
                .join(",")
        };
        assert!(fields(&list(INDEX_FIELDS_MAX)).is_ok());
        assert!(
            fields(&list(INDEX_FIELDS_MAX + 1))
                .unwrap_err()
                .contains("it has 5 fields")
        );
        assert!(fields(&list(0)).is_err());
        let path = |bytes: usize| format!("\"a#/{}\"", "x".repeat(bytes - 3));
        assert!(fields(&path(FIELD_KEY_BYTES_MAX)).is_ok());
        assert!(fields(&path(FIELD_KEY_BYTES_MAX + 1)).is_err());
        let nested = |members: usize| format!("\"a#{}\"", "/0".repeat(members));
        assert!(fields(&nested(INDEX_MEMBERS_MAX)).is_ok());
        assert!(
            fields(&nested(INDEX_MEMBERS_MAX + 1))
                .unwrap_err()
                .contains("names 33 members")
        );
        let index = |n: usize| format!("[[class.index]]\nname = \"i{n}\"\nfields = [\"a\"]\n");
        let indexes = |count: usize| (0..count).map(index).collect::<String>();
        assert_eq!(
            parse(&indexes(CLASS_INDEXES_MAX)).map(|indexes| indexes.len()),
            Ok(CLASS_INDEXES_MAX)
        );
        assert!(
            parse(&indexes(CLASS_INDEXES_MAX + 1))
                .unwrap_err()
                .contains("17 indexes")
        );
        assert!(
            parse(&(index(0) + &index(0)))
                .unwrap_err()
                .contains("two indexes have the name i0")
        );
    }
}
