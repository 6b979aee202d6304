//! The member `include` of a query: the objects whose ids are in a field of the found objects. The
//! sender of the query reads them with one further query for each such field.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use serde::Deserialize;
use serde_json::value::RawValue;

use super::conditions_json::distinct_members;
use super::definition::{IndexField, check_path};
use crate::error::{Code, Problem, excerpt};
use crate::id::ClassName;
use crate::limits::{QUERY_INCLUDES_MAX, QUERY_ITEMS_MAX};
use crate::scalar::Scalar;
use crate::wire::QueryMatch;

/// A field that refers to other objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Include {
    /// The field with an id, or with a list of ids, in the form of [`IndexField::path`].
    pub path: String,
    /// The class of the referenced objects.
    pub class: ClassName,
    /// Keys of the fields to return with each referenced object.
    pub fields: Vec<String>,
    /// The query reads the field only for its ids, so the result leaves the field out.
    is_hidden: bool,
}

/// The objects that were read for an [`Include`].
#[derive(Debug)]
pub struct Included {
    pub(super) include: Include,
    objects: HashMap<String, QueryMatch>,
}

/// What one object refers to.
pub(super) enum Referenced<'o> {
    One(Option<&'o QueryMatch>),
    List(Vec<&'o QueryMatch>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `class` and `fields`")]
struct IncludeJson {
    class: String,
    fields: Option<Vec<String>>,
}

impl Include {
    /// Parses the member of a request.
    pub(super) fn from_json(json: &RawValue) -> Result<Vec<Self>, Problem> {
        let members = distinct_members(json.get().as_bytes(), "`include` of the query")?;
        if members.len() > QUERY_INCLUDES_MAX {
            return Err(invalid(format!(
                "the query includes {} fields; {QUERY_INCLUDES_MAX} are allowed",
                members.len()
            )));
        }
        let includes = members.into_iter().map(|(path, value)| {
            let malformed = |error: String| {
                invalid(format!(
                    "`include` of {} is malformed: {error}",
                    excerpt(&path)
                ))
            };
            check_path(&path).map_err(malformed)?;
            let IncludeJson { class, fields } =
                serde_json::from_str(value.get()).map_err(|error| malformed(error.to_string()))?;
            Ok(Self {
                class: ClassName::parse(&class)?,
                path: path.into_owned(),
                fields: fields.unwrap_or_default(),
                is_hidden: false,
            })
        });
        includes.collect()
    }

    /// Adds the fields with the ids to the `keys` of the fields that a query returns.
    pub(super) fn request_keys(includes: &mut [Self], keys: &mut Vec<String>) {
        for include in includes {
            if !keys.iter().any(|key| key == include.key()) {
                keys.push(include.key().to_owned());
                include.is_hidden = true;
            }
        }
    }

    /// The distinct ids that these objects refer to.
    ///
    /// # Errors
    /// `invalid` for more than [`QUERY_ITEMS_MAX`] ids.
    pub(super) fn ids_in(&self, found: &[QueryMatch]) -> Result<Vec<String>, Problem> {
        let values = found.iter().map(|found| self.value_in(found));
        let ids = values.flat_map(|value| value.elements().chain([value]).filter_map(id_of));
        let ids: BTreeSet<_> = ids.collect();
        if ids.len() > QUERY_ITEMS_MAX {
            let path = &self.path;
            let detail = format!("{path} refers to more than {QUERY_ITEMS_MAX} objects");
            return Err(invalid(detail).hint("give the query a smaller `limit`"));
        }
        Ok(ids.into_iter().map(Cow::into_owned).collect())
    }

    /// Adds the result of [`Self::request`].
    pub fn with_objects(self, objects: Vec<QueryMatch>) -> Included {
        let by_id = objects.into_iter().map(|it| (it.object.id.clone(), it));
        Included {
            include: self,
            objects: by_id.collect(),
        }
    }

    /// Whether the result must leave out the field with this key.
    pub(super) fn hides(&self, key: &str) -> bool {
        self.is_hidden && self.key() == key
    }

    fn key(&self) -> &str {
        IndexField::ascending(&self.path).key()
    }

    fn value_in<'f>(&self, found: &'f QueryMatch) -> Scalar<'f> {
        let pointer = IndexField::ascending(&self.path).pointer();
        let field = found.fields.iter().find(|field| field.key == self.key());
        field.map_or(Scalar::Null, |field| {
            Scalar::of_field(&field.value, pointer)
        })
    }
}

impl Included {
    /// The existing objects that a found object refers to.
    pub(super) fn referenced_by(&self, found: &QueryMatch) -> Referenced<'_> {
        let object = |value: Scalar<'_>| self.objects.get(&*id_of(value)?);
        match self.include.value_in(found) {
            list @ Scalar::List(_) => {
                Referenced::List(list.elements().filter_map(object).collect())
            }
            value => Referenced::One(object(value)),
        }
    }
}

fn id_of(value: Scalar<'_>) -> Option<Cow<'_, str>> {
    match value {
        Scalar::Text(text) => Some(text),
        Scalar::Number(number) => Some(number.into()),
        _ => None,
    }
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail)
}
