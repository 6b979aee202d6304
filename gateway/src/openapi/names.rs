//! The names of the schemas in the document of a class.

use std::collections::{HashMap, HashSet};

use oprc_types::loose_names::pascal_case;

/// Generators use the name of a schema as the name of a file, whose length is limited.
const NAME_BYTES_MAX: usize = 100;

/// Gives out names that stay distinct after a generator has changed their case and punctuation.
#[derive(Default)]
pub(super) struct Names {
    /// The last number that was appended to each taken name, by the [`letters`] of the name.
    taken: HashMap<String, usize>,
}

impl Names {
    /// Takes the name `wanted`, with a number at its end if that is needed.
    pub(super) fn take(&mut self, wanted: &str) -> String {
        let stem: String = wanted.chars().take(NAME_BYTES_MAX).collect();
        let mut name = stem.clone();
        while self.taken.contains_key(&letters(&name)) {
            let number = self.taken.entry(letters(&stem)).or_insert(1);
            *number += 1;
            name = format!("{stem}{number}");
        }
        self.taken.insert(letters(&name), 1);
        name
    }
}

/// The name of a `part` of the type or method `whole`, such as `ShapeBigCircle`.
pub(super) fn name_of_part(whole: &str, part: &str) -> String {
    pascal_case(whole) + &pascal_case(part)
}

/// Whether a generator can make a distinct identifier of each of these members or enum cases.
pub(super) fn are_identifiers<'n>(names: impl IntoIterator<Item = &'n str>) -> bool {
    let mut seen = HashSet::new();
    let mut names = names.into_iter().map(letters);
    names.all(|name| !name.is_empty() && seen.insert(name))
}

/// What remains of a name in every naming convention.
fn letters(name: &str) -> String {
    let letters = name.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|c| c.to_ascii_lowercase()).collect()
}
