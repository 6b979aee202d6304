//! The result of a run, and its difference from an earlier one as a JSON Patch (RFC 6902).
//!
//! Values are compared as texts and never converted, so numbers keep their digits. A patch has only
//! `add`, `remove` and `replace`, and applying it keeps the order of the members of objects.

use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use indexmap::IndexMap;
use oprc_pool::Reservation;
use oprc_types::id::Digest;
use oprc_types::limits::KIB;
use oprc_types::scalar::pointer_step;
use oprc_types::wire::Invoked;
use parking_lot::Mutex;
use serde_json::value::RawValue;
use similar::{Algorithm, capture_diff_slices_deadline};
use tokio::sync::OnceCell;

use crate::operations::async_calls::ResultDocument;

/// Deeper values are replaced whole, because each level reads its text again.
const DEPTH_MAX: usize = 8;
/// After this time, the search for equal items gives up, and the patch is longer than necessary.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(20);
/// Larger results are compared outside the threads of requests.
const INLINE_BYTES_MAX: usize = 128 * KIB;
/// The bases for which one result keeps its patch.
const BASES_MAX: usize = 32;

type Patch = Arc<OnceCell<Option<Arc<str>>>>;

/// What a run has returned. Its subscribers share it, and its patches.
pub(crate) struct LiveResult {
    pub(crate) json: String,
    /// Names the result in messages.
    pub(crate) tag: String,
    pub(crate) version: Option<u64>,
    pub(crate) class_version: Option<u64>,
    /// Counts its memory while subscribers keep it as their base. `None` if there was none.
    pub(crate) kept: OnceLock<Option<Reservation>>,
    /// By the tags of their bases.
    patches: Mutex<Vec<(String, Patch)>>,
}

impl LiveResult {
    pub(super) fn new(invoked: &Invoked) -> Self {
        let json = serde_json::to_string(&ResultDocument::new(invoked)).unwrap_or_default();
        let mut tag = Digest::of(json.as_bytes()).to_string();
        tag.drain(..tag.len() - 24);
        Self {
            json,
            tag,
            version: invoked.version,
            class_version: invoked.class_version,
            kept: OnceLock::new(),
            patches: Mutex::default(),
        }
    }

    /// Whether a subscriber that has `other` needs no message.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.tag == other.tag && self.class_version == other.class_version
    }

    /// The patch that makes this result of `base`. `None` if the result itself is shorter.
    pub(crate) async fn patch_from(self: &Arc<Self>, base: &Arc<Self>) -> Option<Arc<str>> {
        let compare = || async {
            let (old, new) = (base.clone(), self.clone());
            let compare = move || difference(&old.json, &new.json).map(Arc::from);
            if self.json.len().max(base.json.len()) <= INLINE_BYTES_MAX {
                return compare();
            }
            tokio::task::spawn_blocking(compare).await.ok()?
        };
        self.patch_cell(base)?.get_or_init(compare).await.clone()
    }

    fn patch_cell(&self, base: &Self) -> Option<Patch> {
        let mut patches = self.patches.lock();
        if patches.len() < BASES_MAX && patches.iter().all(|(tag, _)| *tag != base.tag) {
            patches.push((base.tag.clone(), Patch::default()));
        }
        let (_, patch) = patches.iter().find(|(tag, _)| *tag == base.tag)?;
        Some(patch.clone())
    }
}

/// The patch between two JSON texts, if it is shorter than `new`.
fn difference(old: &str, new: &str) -> Option<String> {
    let mut writer = PatchWriter {
        operations: String::new(),
        deadline: Instant::now() + SEARCH_TIME_MAX,
    };
    writer.value("", old, new, 0);
    let patch = format!("[{}]", writer.operations.trim_end_matches(','));
    Some(patch).filter(|patch| patch.len() < new.len())
}

struct PatchWriter {
    /// Each is followed by a comma.
    operations: String,
    deadline: Instant,
}

impl PatchWriter {
    fn value(&mut self, path: &str, old: &str, new: &str, depth: usize) {
        if old == new {
            return;
        }
        let start = self.operations.len();
        let has_parts = match (old.as_bytes().first(), new.as_bytes().first()) {
            _ if depth == DEPTH_MAX => None,
            (Some(b'['), Some(b'[')) => self.items(path, old, new, depth),
            (Some(b'{'), Some(b'{')) => self.members(path, old, new, depth),
            _ => None,
        };
        // Replacing a small value loses the identity of its parts, so that needs a clear gain.
        let is_long = self.operations.len() - start > 2 * (new.len() + path.len()) + 100;
        if has_parts.is_none() || is_long {
            self.operations.drain(start..);
            self.write("replace", path, Some(new));
        }
    }

    fn items(&mut self, path: &str, old: &str, new: &str, depth: usize) -> Option<()> {
        let texts = |list| {
            let items: Vec<&RawValue> = serde_json::from_str(list).ok()?;
            Some(items.into_iter().map(RawValue::get).collect::<Vec<_>>())
        };
        let (old, new) = (texts(old)?, texts(new)?);
        let at = |index: usize| format!("{path}/{index}");

        // The items before `index` are those of `new` already.
        let mut index = 0;
        for part in capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(self.deadline))
        {
            let (removed, added) = (&old[part.old_range()], &new[part.new_range()]);
            for (old, new) in removed.iter().zip(added) {
                if old != new {
                    self.value(&at(index), old, new, depth + 1);
                }
                index += 1;
            }
            for _ in added.len()..removed.len() {
                self.write("remove", &at(index), None);
            }
            for new in added.iter().skip(removed.len()) {
                self.write("add", &at(index), Some(new));
                index += 1;
            }
        }
        Some(())
    }

    /// Returns `None` unless the remaining members keep their order, and the new ones follow them.
    fn members(&mut self, path: &str, old: &str, new: &str, depth: usize) -> Option<()> {
        let old: IndexMap<String, &RawValue> = serde_json::from_str(old).ok()?;
        let new: IndexMap<String, &RawValue> = serde_json::from_str(new).ok()?;
        let remaining = old.keys().filter(|name| new.contains_key(*name));
        if !remaining.zip(new.keys()).all(|(old, new)| old == new) {
            return None;
        }

        let at = |name: &str| format!("{path}/{}", pointer_step(name));
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            self.write("remove", &at(name), None);
        }
        for (name, value) in &new {
            match old.get(name) {
                Some(old) if old.get() == value.get() => {}
                Some(old) => self.value(&at(name), old.get(), value.get(), depth + 1),
                None => self.write("add", &at(name), Some(value.get())),
            }
        }
        Some(())
    }

    fn write(&mut self, operation: &str, path: &str, value: Option<&str>) {
        let path = serde_json::Value::from(path);
        let _ = write!(self.operations, r#"{{"op":"{operation}","path":{path}"#);
        self.operations
            .extend(value.into_iter().flat_map(|value| [r#","value":"#, value]));
        self.operations.push_str("},");
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn apply(document: &mut Value, patch: &str) {
        for operation in serde_json::from_str::<Vec<Value>>(patch).unwrap() {
            let (pointer, value) = (
                operation["path"].as_str().unwrap(),
                operation["value"].clone(),
            );
            if operation["op"] == "replace" {
                *document.pointer_mut(pointer).unwrap() = value;
                continue;
            }
            let (parent, last) = pointer.rsplit_once('/').unwrap();
            let name = last.replace("~1", "/").replace("~0", "~");
            match (
                document.pointer_mut(parent).unwrap(),
                operation["op"] == "add",
            ) {
                (Value::Array(items), true) => items.insert(last.parse().unwrap(), value),
                (Value::Array(items), false) => drop(items.remove(last.parse().unwrap())),
                (Value::Object(members), true) => drop(members.insert(name, value)),
                (Value::Object(members), false) => drop(members.remove(&name).unwrap()),
                _ => panic!("{pointer}"),
            }
        }
    }

    fn values() -> impl Strategy<Value = Value> {
        let leaf = (0..3_usize).prop_map(|number| json!("long".repeat(40 * number)));
        leaf.prop_recursive(3, 40, 6, |inner| {
            let members = prop::collection::btree_map("[a~/]", inner.clone(), 0..4);
            let items = prop::collection::vec(inner, 0..8);
            prop_oneof![
                items.prop_map(Value::from),
                members.prop_map(Value::from_iter)
            ]
        })
    }

    proptest! {
        #[test]
        fn patch_makes_the_new_value(old in values(), new in values()) {
            let padding = "x".repeat(20_000);
            let (mut old, new) = (json!([padding, old]), json!([padding, new]));
            let patch = difference(&old.to_string(), &new.to_string()).unwrap();
            apply(&mut old, &patch);
            prop_assert_eq!(old, new);
        }
    }

    #[test]
    fn patch_does_not_grow_with_the_list() {
        for size in [30, 3_000] {
            let card = |number| json!({ "id": number, "column": "todo" });
            let mut cards: Vec<_> = (0..size).map(card).collect();
            let old = json!({ "cards": cards }).to_string();
            cards[7]["column"] = "done".into();
            cards.insert(0, card(-1));
            cards.pop();

            let patch = difference(&old, &json!({ "cards": cards }).to_string()).unwrap();
            assert!(patch.len() < 200, "{patch}");
        }
    }

    #[test]
    fn numbers_keep_their_digits_and_members_their_order() {
        let text = |members| format!(r#"["{}",{{{members}}}]"#, "x".repeat(100));
        let patch = |old, new| difference(&text(old), &text(new)).unwrap();
        assert!(patch(r#""a":1"#, r#""a":1.10"#).contains(r#""path":"/1/a","value":1.10"#));
        assert!(patch(r#""a":1"#, r#""b":2,"a":1"#).contains(r#""value":{"b":2,"a":1}"#));
    }
}
