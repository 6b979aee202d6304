//! The names of the changes for which a deployment is refused, unless its deployer accepts them.
//!
//! A name has the form `PLACE:KIND`, such as `Meter.get-status.result:added-suspended`. The place
//! begins with a class. The kind says what happens there, so that a name which stays in a pipeline
//! does not accept a later, different change of the same place. Users keep names in scripts, so a
//! change must keep its name in later releases.

use std::collections::BTreeSet;

use crate::error::{Code, Problem, excerpt};
use crate::id::Digest;
use crate::limits::KIB;
use crate::version::{ClusterVersion, Feature};

/// The names that one request can accept.
pub const ACCEPTED_MAX: usize = 100;
/// The length of a name.
pub const NAME_BYTES_MAX: usize = 160;
/// How much of a word with other characters remains before its digest.
const STEM_BYTES_MAX: usize = 24;
/// The hexadecimal digits of a digest in a name.
const DIGEST_DIGITS: usize = 8;
/// The flags in one hint. A [`Problem`] cuts a longer text, which could then not be pasted.
const FLAGS_BYTES_MAX: usize = 4 * KIB;

/// The flag that accepts all changes that break callers, for a hint without [`accept_flags`].
pub const FORCE_FLAG: &str = "--force (force=true)";

/// Returns the name of a change. It needs no quotes in a shell and no escapes in a URL.
///
/// A word with other characters than ASCII letters, digits, `_`, `-` and `.`, and the end of a name
/// that is too long, are replaced by a digest.
pub fn change_name(place: &[impl AsRef<str>], kind: &[impl AsRef<str>]) -> String {
    let place: Vec<_> = place.iter().map(|it| word(it.as_ref())).collect();
    let kind: Vec<_> = kind.iter().map(|it| word(it.as_ref())).collect();
    let name = format!("{}:{}", place.join("."), kind.join("-"));
    if name.len() <= NAME_BYTES_MAX {
        return name;
    }
    let start = &name[..NAME_BYTES_MAX - DIGEST_DIGITS - 1];
    format!("{start}-{}", short_digest(&name))
}

/// The name for the failures of the upgrade hook to this state version in its dry run.
pub fn failing_upgrade_name(class: &str, state_version: u32) -> String {
    change_name(&[class], &["failing-upgrade", &state_version.to_string()])
}

/// The class with which a name begins.
pub fn class_of(name: &str) -> &str {
    name.split(['.', ':']).next().unwrap_or_default()
}

/// A word for a name that stands for `text`.
pub(crate) fn short_digest(text: &str) -> String {
    Digest::of(text.as_bytes()).to_string()[..DIGEST_DIGITS].to_owned()
}

fn word(text: &str) -> String {
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    let runs = text.split(|c| !is_plain(c)).filter(|run| !run.is_empty());
    let stem = runs.flat_map(|run| run.chars().chain(['-']));
    stem.take(STEM_BYTES_MAX).collect::<String>() + &short_digest(text)
}

fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-.".contains(c)
}

/// Checks the names that a request accepts, before they are sent to a host.
///
/// # Errors
/// `invalid` for too many names, or for a text that cannot be a name; `conflict` if the cluster
/// lacks `Feature::AcceptedChanges`.
pub fn check_accepted(names: &[String], version: ClusterVersion) -> Result<(), Problem> {
    if names.is_empty() {
        return Ok(());
    }
    if names.len() > ACCEPTED_MAX {
        let count = names.len();
        let detail = format!("accept has {count} names, and at most {ACCEPTED_MAX} are allowed");
        return Err(Problem::not_run(Code::Invalid, detail).hint(
            "remove the names of changes that are deployed already, or deploy in several steps",
        ));
    }
    let is_name = |name: &str| {
        (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(|c| is_plain(c) || c == ':')
    };
    if let Some(text) = names.iter().find(|name| !is_name(name)) {
        let detail = format!("accept = {:?} is not the name of a change", excerpt(text));
        return Err(Problem::not_run(Code::Invalid, detail).hint(
            "copy each name from the refusal, such as Counter.reset:removed, and repeat the \
             option for each",
        ));
    }
    version.require(Feature::AcceptedChanges, "the option accept")
}

/// Returns the flags that accept the changes with these `names`, for a hint. `None` if no request
/// can accept the changes by name, because they are too many, or the cluster is not finalized.
pub fn accept_flags<'a>(
    names: impl IntoIterator<Item = &'a str>,
    version: ClusterVersion,
) -> Option<String> {
    let mut seen = BTreeSet::new();
    let names: Vec<_> = names.into_iter().filter(|it| seen.insert(*it)).collect();
    if !version.has(Feature::AcceptedChanges) || names.len() > ACCEPTED_MAX {
        return None;
    }

    let mut flags = String::new();
    for (index, name) in names.iter().enumerate() {
        if flags.len() > FLAGS_BYTES_MAX {
            let more = names.len() - index;
            return Some(format!(
                "{flags}(accept=NAME in the API); the next attempt names {more} more"
            ));
        }
        flags.extend(["--accept ", name, " "]);
    }
    Some(flags + "(accept=NAME in the API)")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const NEWEST: ClusterVersion = ClusterVersion::NEWEST;

    fn added(case: &str) -> String {
        change_name(&["Meter", "get-status", "result"], &["added", case])
    }

    #[test]
    fn names_of_changes_never_change() {
        assert_eq!(added("paused"), "Meter.get-status.result:added-paused");
        assert_eq!(
            added("on hold"),
            "Meter.get-status.result:added-on-hold-98fb0b5c"
        );
        assert_eq!(failing_upgrade_name("Order", 2), "Order:failing-upgrade-2");
        assert_eq!(class_of(&added("paused")), "Meter");
        assert_eq!(class_of("Order:failing-upgrade-2"), "Order");
    }

    #[test]
    fn any_text_gives_a_valid_name_of_its_own() {
        let long = "x".repeat(NAME_BYTES_MAX);
        let longer = format!("{long}y");
        let texts = ["", "a b", "a.b", "a-b", "$(a)'b", "é", "è", &long, &longer];
        let names = texts.map(added);
        check_accepted(&names, NEWEST).unwrap();
        assert_eq!(BTreeSet::from_iter(&names).len(), texts.len());
    }

    #[test]
    fn accepted_names_are_bounded_and_need_the_feature() {
        let code = |names: &[String], version| check_accepted(names, version).unwrap_err().kind();
        for text in ["", "A:x,A:y", "A.*", &"x".repeat(NAME_BYTES_MAX + 1)] {
            assert_eq!(code(&[text.to_owned()], NEWEST), Code::Invalid, "{text}");
        }
        let names = vec![added("a"); ACCEPTED_MAX + 1];
        assert_eq!(code(&names, NEWEST), Code::Invalid);
        check_accepted(&names[1..], NEWEST).unwrap();
        assert_eq!(code(&names[1..], ClusterVersion(32)), Code::Conflict);
        check_accepted(&[], ClusterVersion(32)).unwrap();
    }

    #[test]
    fn hint_has_only_whole_flags_that_a_request_can_use() {
        assert_eq!(
            accept_flags(["A:x", "A:y", "A:x"], NEWEST).unwrap(),
            "--accept A:x --accept A:y (accept=NAME in the API)"
        );
        assert_eq!(accept_flags(["A:x"], ClusterVersion(32)), None);

        let long = |number| added(&format!("{number:0100}"));
        let names: Vec<_> = (0..=ACCEPTED_MAX).map(long).collect();
        let flags = |names: &[String]| accept_flags(names.iter().map(String::as_str), NEWEST);
        assert_eq!(flags(&names), None);
        let cut = flags(&names[1..]).unwrap();
        let more = ACCEPTED_MAX - cut.matches("--accept").count();
        assert!(cut.ends_with(&format!("names {more} more")), "{cut}");
    }
}
