//! Arguments that name something: `CLASS`, `CLASS/ID` and `FIELD=VALUE`.

use std::fmt;
use std::str::FromStr;

use clap::Args;
use oprc_types::id::{ClassName, FieldKey, IdError, ObjectId};

/// Why an argument is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AddressError {
    #[error(transparent)]
    Id(#[from] IdError),
    /// A class where an object is required.
    #[error("{0:?} names a class; an object is CLASS/ID")]
    NoObject(String),

    #[error("{0:?} is not FIELD=VALUE")]
    NoValue(String),
}

/// `CLASS` or `CLASS/ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) class: ClassName,
    pub(crate) object: Option<ObjectId>,
}

impl Address {
    /// The segments of the API path of something below the class or object.
    pub(crate) fn path<'a>(&'a self, below: &[&'a str]) -> Vec<&'a str> {
        let mut path = class_path(&self.class, &[]);
        path.extend(self.object.iter().flat_map(|id| ["objects", id.as_str()]));
        path.extend(below);
        path
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (class, object) = match text.split_once('/') {
            Some((class, object)) => (class, Some(ObjectId::parse(object)?)),
            None => (text, None),
        };
        Ok(Self {
            class: ClassName::parse(class)?,
            object,
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            Some(object) => write!(f, "{}/{object}", self.class),
            None => write!(f, "{}", self.class),
        }
    }
}

/// `CLASS/ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObjectAddress {
    pub(crate) class: ClassName,
    pub(crate) object: ObjectId,
}

impl ObjectAddress {
    /// The segments of the API path of something below the object.
    pub(crate) fn path<'a>(&'a self, below: &[&'a str]) -> Vec<&'a str> {
        let object = ["objects", self.object.as_str()];
        class_path(&self.class, &[&object, below].concat())
    }
}

impl FromStr for ObjectAddress {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let Address { class, object } = text.parse()?;
        let object = object.ok_or_else(|| AddressError::NoObject(text.to_owned()))?;
        Ok(Self { class, object })
    }
}

/// `FIELD=VALUE`. The value `@FILE` reads a file, `@-` reads standard input, and `@@` stands for a
/// leading `@`. The first `=` ends the field's key, so a key with a `=` cannot be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) field: FieldKey,
    pub(crate) value: Source,
}

impl FromStr for Assignment {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (field, value) = text
            .split_once('=')
            .ok_or_else(|| AddressError::NoValue(text.to_owned()))?;
        Ok(Self {
            field: FieldKey::parse(field)?,
            value: Source::parse(value),
        })
    }
}

/// Where the bytes of a value come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// The argument itself.
    Text(String),
    File(std::path::PathBuf),
    Stdin,
}

impl Source {
    /// The value of an assignment.
    pub(crate) fn parse(text: &str) -> Self {
        match text.strip_prefix('@') {
            Some("-") => Self::Stdin,
            Some(rest) if rest.starts_with('@') => Self::Text(rest.to_owned()),
            Some(file) => Self::File(file.into()),
            None => Self::Text(text.to_owned()),
        }
    }

    /// The payload of a call: like a value, and `-` also reads standard input.
    pub(crate) fn payload(text: &str) -> Self {
        if text == "-" {
            Self::Stdin
        } else {
            Self::parse(text)
        }
    }
}

/// The only argument of a command about a class.
#[derive(Debug, Args)]
pub(crate) struct OfClass {
    /// The class
    pub(crate) class: ClassName,
}

/// The segments of the API path of something below a class.
pub(crate) fn class_path<'a>(class: &'a ClassName, below: &[&'a str]) -> Vec<&'a str> {
    [&["classes", class.as_str()], below].concat()
}

/// `CLASS/ID` or `CLASS`, from the members of a response.
pub(crate) fn address_text(class: &str, object: Option<&str>) -> String {
    object.map_or_else(|| class.to_owned(), |id| format!("{class}/{id}"))
}

/// `ID.METHOD` or `FUNCTION`, from the members of a response.
pub(crate) fn method_text(object: Option<&str>, method: &str) -> String {
    object.map_or_else(|| method.to_owned(), |id| format!("{id}.{method}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn address_has_a_class_and_an_optional_object() {
        let address: Address = "Counter/alice".parse().unwrap();
        assert_eq!(address.to_string(), "Counter/alice");
        assert_eq!(address.object.unwrap().as_str(), "alice");
        let with_slash: Address = "User/auth0|5/7".parse().unwrap();
        assert_eq!(with_slash.object.unwrap().as_str(), "auth0|5/7");
        assert_eq!("Counter".parse::<Address>().unwrap().object, None);
        assert!(
            "Counter"
                .parse::<ObjectAddress>()
                .unwrap_err()
                .to_string()
                .contains("CLASS/ID")
        );
    }

    #[test]
    fn error_names_the_invalid_part() {
        for (text, part) in [
            ("", "class name"),
            ("9", "class name"),
            ("A/", "object id"),
            ("A/..", "object id"),
        ] {
            let error = text.parse::<Address>().unwrap_err().to_string();
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }

    #[test]
    fn assignment_is_split_at_the_first_equals_sign() {
        let assignment: Assignment = "note=a=b".parse().unwrap();
        assert_eq!(
            (assignment.field.as_str(), assignment.value),
            ("note", Source::Text("a=b".into()))
        );
        assert_eq!(
            "note=".parse::<Assignment>().unwrap().value,
            Source::Text(String::new())
        );
        assert!(
            "note"
                .parse::<Assignment>()
                .unwrap_err()
                .to_string()
                .contains("FIELD=VALUE")
        );
        assert!(
            "=x".parse::<Assignment>()
                .unwrap_err()
                .to_string()
                .contains("field key")
        );
    }

    #[test]
    fn at_sign_reads_a_file_unless_doubled() {
        assert_eq!(Source::parse("@a.json"), Source::File("a.json".into()));
        assert_eq!(Source::parse("@-"), Source::Stdin);
        assert_eq!(Source::parse("@@me"), Source::Text("@me".into()));
        assert_eq!(Source::parse("-"), Source::Text("-".into()));
        assert_eq!(Source::payload("-"), Source::Stdin);
        assert_eq!(Source::payload("5"), Source::Text("5".into()));
    }
}
