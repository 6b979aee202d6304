//! The methods of a deployed class with their schemas. The names in the path of a call become part
//! of the generated code as they are. So only valid ones are accepted.

use oprc_types::id::{ClassName, MethodName};
use oprc_types::schema::MethodSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::text;

/// The server's description of a class, as far as a client needs it.
#[derive(Debug, Deserialize)]
pub(crate) struct ClassInterface {
    #[serde(deserialize_with = "class_name")]
    pub(crate) class: String,
    pub(crate) version: u64,
    #[serde(default, deserialize_with = "comment")]
    pub(super) doc: String,
    #[serde(deserialize_with = "without_tasks")]
    pub(crate) methods: Vec<Method>,
}

impl ClassInterface {
    /// Whether the class says which exports are functions. Its client then has a second type for
    /// the functions. Otherwise one type serves for objects and for functions.
    pub(super) fn has_separate_functions(&self) -> bool {
        self.methods.iter().any(|method| method.only.is_some())
    }
}

/// An export: a method, a function, or both.
#[derive(Debug, Deserialize)]
pub(crate) struct Method {
    /// The exported name. The schema has the name in the source.
    #[serde(deserialize_with = "method_name")]
    pub(super) name: String,
    #[serde(deserialize_with = "published_schema")]
    pub(super) schema: MethodSchema,
    /// `method` or `function`, unless the export is both.
    #[serde(default)]
    only: Option<String>,
    pub(super) readonly: bool,
    #[serde(default)]
    task: bool,
    /// A call returns a handle, which waits for the result.
    #[serde(default)]
    pub(super) workflow: bool,
    #[serde(default, deserialize_with = "comment")]
    doc: String,
}

impl Method {
    /// Whether it can be called on an object.
    pub(super) fn is_method(&self) -> bool {
        self.only.as_deref() != Some("function")
    }

    /// Whether it can be called without an object.
    pub(super) fn is_function(&self) -> bool {
        self.only.as_deref() != Some("method")
    }

    /// One line of documentation, which begins with a space.
    pub(super) fn summary(&self) -> String {
        if self.doc.is_empty() {
            text::comment(&format!("Calls `{}`.", self.schema.name))
        } else {
            self.doc.clone()
        }
    }
}

/// Clients cannot call tasks.
fn without_tasks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Method>, D::Error> {
    let methods = Vec::<Method>::deserialize(deserializer)?;
    Ok(methods.into_iter().filter(|method| !method.task).collect())
}

/// OpenAPI uses the same form, so both have the same names.
fn published_schema<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MethodSchema, D::Error> {
    MethodSchema::deserialize_known(deserializer).map(MethodSchema::published)
}

fn comment<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(text::comment(&String::deserialize(deserializer)?))
}

fn class_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let name = String::deserialize(deserializer)?;
    ClassName::parse(&name).map_err(D::Error::custom)?;
    Ok(name)
}

fn method_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let name = String::deserialize(deserializer)?;
    MethodName::parse(&name).map_err(D::Error::custom)?;
    Ok(name)
}
