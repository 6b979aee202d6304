//! The methods of a deployed class with their types. Names of the server become part of the
//! generated code. So only names are accepted that are valid.

use oprc_types::id::{ClassName, MethodName};
use oprc_types::printable::printable;
use oprc_types::wit_types::WitType;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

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

/// An exported method, which can also be called as a function.
#[derive(Debug, Deserialize)]
pub(crate) struct Method {
    #[serde(deserialize_with = "method_name")]
    pub(super) name: String,
    pub(super) params: Vec<Param>,
    #[serde(deserialize_with = "optional_wit_type")]
    result: Option<WitType>,
    pub(super) readonly: bool,
    #[serde(default)]
    task: bool,
    /// A call returns a handle, which waits for the result.
    #[serde(default)]
    pub(super) workflow: bool,
    #[serde(default, deserialize_with = "comment")]
    pub(super) doc: String,
}

/// A parameter of a method.
#[derive(Debug, Deserialize)]
pub(crate) struct Param {
    #[serde(deserialize_with = "param_name")]
    pub(super) name: String,
    #[serde(rename = "type", deserialize_with = "wit_type")]
    pub(super) ty: WitType,
}

impl Method {
    /// The type of what a successful call returns; `None` if it returns nothing.
    pub(super) fn value(&self) -> Option<&WitType> {
        match &self.result {
            Some(WitType::Result(ok, _)) => ok.as_deref(),
            result => result.as_ref(),
        }
    }

    /// The type of the method's own error; `None` if it has none, or one without a value.
    pub(super) fn error(&self) -> Option<&WitType> {
        match &self.result {
            Some(WitType::Result(_, err)) => err.as_deref(),
            _ => None,
        }
    }

    /// The number of parameters up to the last one that is not an option. Callers can omit the
    /// others.
    pub(super) fn required_params(&self) -> usize {
        self.params
            .iter()
            .rposition(|param| !param.ty.is_option())
            .map_or(0, |last| last + 1)
    }
}

/// Clients cannot call tasks.
fn without_tasks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Method>, D::Error> {
    let methods = Vec::<Method>::deserialize(deserializer)?;
    Ok(methods.into_iter().filter(|method| !method.task).collect())
}

/// Makes documentation one line that continues a comment: it is empty, or begins with a space.
fn comment<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    let line: String = text
        .split_whitespace()
        .flat_map(|word| [" ", word])
        .collect();
    Ok(printable(&line).into_owned())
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

/// The names of WIT have letters and digits, with hyphens between the words.
fn param_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let name = String::deserialize(deserializer)?;
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if is_valid {
        Ok(name)
    } else {
        Err(D::Error::custom(format!("{name:?} is not a name of WIT")))
    }
}

fn wit_type<'de, D: Deserializer<'de>>(deserializer: D) -> Result<WitType, D::Error> {
    WitType::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

fn optional_wit_type<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<WitType>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.map(|text| WitType::parse(&text).map_err(D::Error::custom))
        .transpose()
}
