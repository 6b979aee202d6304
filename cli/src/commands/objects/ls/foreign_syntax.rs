//! Recognizes values of `--field` and `--order` that are probably in the syntax of SQL or of
//! another tool. The key of a field can have commas and spaces, so such a value keeps its meaning,
//! and the user gets a note with the form that was probably meant.

use crate::quoting::shell_word;

/// The note for a value of `--field` that looks like a list.
pub(super) fn field_note(key: &str) -> Option<String> {
    let keys = key.split(',').map(str::trim).filter(|key| !key.is_empty());
    let flags = keys.map(|key| format!("--field {}", shell_word(key)));
    let flags = flags.collect::<Vec<_>>().join(" ");
    (key.contains(',') && !flags.is_empty())
        .then(|| format!("note: {key:?} is read as one field; for several, write {flags}"))
}

/// The note for elements of `--order` that have a direction as a word, or spaces around them.
pub(super) fn order_note(elements: &[&str]) -> Option<String> {
    let misread = elements.iter().find(|it| with_sign(it) != **it)?;
    let meant: Vec<_> = elements.iter().copied().map(with_sign).collect();
    Some(format!(
        "note: {misread:?} is read as the name of a field; you may mean --order {}",
        shell_word(&meant.join(","))
    ))
}

/// Converts `due desc` to `-due`, and `due asc` to `due`.
fn with_sign(element: &str) -> String {
    let element = element.trim();
    let Some((path, direction)) = element.rsplit_once([' ', ':']) else {
        return element.to_owned();
    };
    let path = path.trim_end().trim_start_matches('-');
    match direction.to_ascii_lowercase().as_str() {
        "desc" | "descending" => format!("-{path}"),
        "asc" | "ascending" => path.to_owned(),
        _ => element.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn list_of_fields_gets_a_flag_for_each() {
        let note = field_note("a, first name").unwrap();
        assert!(note.ends_with("--field a --field 'first name'"), "{note}");
        assert_eq!([field_note("first name"), field_note(",")], [None, None]);
    }

    #[test]
    fn direction_as_a_word_becomes_a_sign() {
        for (elements, meant) in [
            (&["x desc"][..], "-x"),
            (&["x:DESC", " y ASC"], "-x,y"),
            (&["x", " -y"], "x,-y"),
            (&["sum(total)  desc"], "-sum(total)"),
        ] {
            let note = order_note(elements).unwrap();
            let flag = format!("--order {}", shell_word(meant));
            assert!(note.ends_with(&flag), "{note}");
        }
        assert_eq!(order_note(&["-due", "first name", "desc", "a:b"]), None);
    }
}
