//! The fields whose stored values the deployments of a class have given up with `lose_state`.

use crate::error::{Code, Problem};
use crate::key_range::collection_of;
use crate::limits::KIB;

/// The size of all names. The catalog stores them for each version of a class.
const NAMES_BYTES_MAX: usize = 64 * KIB;

/// The consent to lose stored values. It outlasts its deployment, because a backup can bring back
/// an old object, whose upgrade then deletes the same fields. Part of `Feature::StoredValueChecks`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GivenUpFields {
    /// Sorted names as in the schema of the state: `total`, `notes/*` or `queue/#`. Also
    /// [`Self::ANY`].
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

impl GivenUpFields {
    /// Gives up all fields, for one version only.
    pub const ANY: &str = "*";

    /// Returns the consent for a new version: `added`, and the names of the previous version for
    /// which `is_kept` returns true.
    ///
    /// # Errors
    /// `invalid` if the names are too long together.
    pub fn extended(
        &self,
        added: &[String],
        is_kept: impl Fn(&str) -> bool,
    ) -> Result<Self, Problem> {
        let kept = self.names.iter();
        let kept = kept.filter(|name| *name != Self::ANY && is_kept(name));
        let mut names: Vec<_> = kept.chain(added).cloned().collect();
        names.sort();
        names.dedup();
        if names.iter().map(|name| name.len() + 1).sum::<usize>() > NAMES_BYTES_MAX {
            let detail =
                format!("the names of the given up fields have more than {NAMES_BYTES_MAX} bytes");
            return Err(Problem::not_run(Code::Invalid, detail)
                .hint("name a whole map as CLASS.NAME/*, in place of its entries"));
        }
        Ok(Self { names })
    }

    /// Whether the field with this key is given up, by its own name or with its map or list.
    pub fn covers(&self, key: &str) -> bool {
        self.names.iter().any(|name| {
            let collection = name.strip_suffix("/*").or(name.strip_suffix("/#"));
            name == Self::ANY
                || name == key
                || (collection.is_some() && collection == collection_of(key))
        })
    }

    /// The flag that gives up a field, as it is typed into a shell.
    pub fn flag(class: &str, field: &str) -> String {
        if field
            .chars()
            .all(|c| c.is_alphanumeric() || "_-".contains(c))
        {
            return format!("--lose-state {class}.{field}");
        }
        format!("--lose-state '{class}.{}'", field.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn given_up(names: &[&str]) -> GivenUpFields {
        let names = names.iter().map(ToString::to_string).collect();
        GivenUpFields { names }
    }

    #[test]
    fn name_covers_its_field_or_the_entries_of_its_collection() {
        let fields = given_up(&["total", "notes/*", "queue/#"]);
        for key in ["total", "notes/a/b", "queue/7", "queue/bounds"] {
            assert!(fields.covers(key), "{key}");
        }
        for key in ["totals", "total/a", "notes", "note/a"] {
            assert!(!fields.covers(key), "{key}");
        }
        assert!(given_up(&["*"]).covers("totals"));
    }

    #[test]
    fn next_version_inherits_names_but_not_the_consent_for_all() {
        let before = given_up(&["*", "count", "total"]);
        let added = ["total".to_owned(), "age".to_owned()];
        let next = before.extended(&added, |name| name != "count").unwrap();
        assert_eq!(next, given_up(&["age", "total"]));

        let too_long = ["x".repeat(NAMES_BYTES_MAX)];
        assert!(before.extended(&too_long, |_| true).is_err());
    }
}
