//! The sequential specification: what a program of the guest `shelf` returns and changes if it runs
//! alone.

use std::collections::{BTreeMap, BTreeSet};

/// The number of an item. [`name`] returns the id of its object.
pub(super) type Id = u32;

/// The id of an item's object. These ids have the same order as the numbers.
pub(super) fn name(id: Id) -> String {
    format!("i{id:02}")
}

/// The fields of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Item {
    pub(super) rank: u32,
    /// No two items may have the same tag.
    pub(super) tag: Option<u32>,
    /// Differs for each write, so that a read identifies the write that it has seen.
    pub(super) stamp: u32,
}

impl Item {
    /// The item whose id is in the field `link`.
    pub(super) fn link(self) -> Id {
        self.rank + 1
    }
}

/// A field with an index.
#[derive(Debug, Clone, Copy)]
pub(super) enum Field {
    Rank,
    Tag,
}

/// The items whose `field` is at least `start` and less than `end`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Range {
    pub(super) field: Field,
    pub(super) start: u32,
    pub(super) end: u32,
}

/// A JSON query. Unless its variant says otherwise, it returns `ID=STAMP` for each match.
#[derive(Debug, Clone, Copy)]
pub(super) enum Query {
    /// The items with one of these ranks, up to a limit.
    In([u32; 3], u32),
    /// The items with these numbers that exist.
    Ids([Id; 3]),
    /// The items in a range whose stamp is at least the first number, up to a limit. No index has
    /// the stamp.
    Filter(Range, u32, u32),
    /// The items in a range after an offset, up to a limit.
    Offset(Range, u32, u32),
    /// The number of items in a range and the sum of their stamps, as `COUNT/SUM`.
    Sum(Range),
    /// The items in a range up to a limit, as `ID=STAMP>STAMP` with the stamp of the linked item.
    Include(Range, u32),
}

/// A step of a program. The guest's `wit/world.wit` says what each step returns.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// A query with a limit.
    Find(Range, u32),
    /// A count, in a method of this item.
    Count(Id, Range),
    Query(Query),
    /// A listing of the items after this item, with a limit.
    List(Id, u32),
    Get(Id),
    Ask(Id),
    Put(Id, Item),
    Delete(Id),
    Refuse,
}

/// How a program has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The program has committed, and its steps have returned these strings.
    Committed(Vec<String>),
    /// A REST write has committed. Its response does not show the previous state.
    Written,
    /// The program has seen these strings, and has then failed in [`Step::Refuse`].
    Refused(Vec<String>),
    /// The program has failed, because two items would have had the same tag.
    UniqueViolation,
    /// A fault or a time limit has ended the program without any effect.
    Aborted,
}

/// The items that exist.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Shelf(BTreeMap<Id, Item>);

impl Shelf {
    /// Runs a program alone. Returns its outcome and the state after it.
    pub(super) fn run(&self, steps: &[Step]) -> (Outcome, Self) {
        let mut next = self.clone();
        let mut seen = Vec::new();
        for step in steps {
            seen.push(match *step {
                Step::Find(range, limit) => {
                    let page = next.matches(range).into_iter().take(limit as usize);
                    joined(page.map(|id| format!("{}={}", name(id), next.0[&id].stamp)))
                }
                Step::Count(_, range) => next.matches(range).len().to_string(),
                Step::Query(query) => next.query(query),
                Step::List(after, limit) => {
                    let page = next.0.range(after + 1..).take(limit as usize);
                    joined(page.map(|(id, _)| name(*id)))
                }
                Step::Get(id) | Step::Ask(id) => stamp(next.0.get(&id).copied()),
                Step::Put(id, item) => stamp(next.0.insert(id, item)),
                Step::Delete(id) => stamp(next.0.remove(&id)),
                Step::Refuse => return (Outcome::Refused(seen), self.clone()),
            });
        }
        if next.has_duplicate_tag() {
            (Outcome::UniqueViolation, self.clone())
        } else {
            (Outcome::Committed(seen), next)
        }
    }

    fn query(&self, query: Query) -> String {
        let stamp_of = |id: &Id| self.0[id].stamp;
        let (mut ids, limit) = match query {
            Query::In(ranks, limit) => {
                let mut ids: Vec<_> = self.0.keys().copied().collect();
                ids.retain(|id| ranks.contains(&self.0[id].rank));
                ids.sort_by_key(|id| self.0[id].rank);
                (ids, limit)
            }
            Query::Ids(ids) => {
                let mut known = BTreeSet::new();
                let is_new = |id: &Id| self.0.contains_key(id) && known.insert(*id);
                (ids.into_iter().filter(is_new).collect(), u32::MAX)
            }
            Query::Filter(range, least, limit) => {
                let ids = self.matches(range).into_iter();
                (ids.filter(|id| stamp_of(id) >= least).collect(), limit)
            }
            Query::Offset(range, offset, limit) => {
                let ids = self.matches(range).into_iter();
                (ids.skip(offset as usize).collect(), limit)
            }
            Query::Sum(range) => {
                let ids = self.matches(range);
                return format!("{}/{}", ids.len(), ids.iter().map(stamp_of).sum::<u32>());
            }
            Query::Include(range, limit) => (self.matches(range), limit),
        };
        ids.truncate(limit as usize);
        joined(ids.iter().map(|id| {
            let found = format!("{}={}", name(*id), stamp_of(id));
            let linked = self.0.get(&self.0[id].link()).copied();
            match query {
                Query::Include(..) => format!("{found}>{}", stamp(linked)),
                _ => found,
            }
        }))
    }

    /// The items in a range, ordered by its field and then by their ids.
    fn matches(&self, range: Range) -> Vec<Id> {
        let rows = self.0.iter().filter_map(|(id, item)| match range.field {
            Field::Rank => Some((item.rank, *id)),
            Field::Tag => Some((item.tag?, *id)),
        });
        let mut rows: Vec<_> = rows
            .filter(|(value, _)| (range.start..range.end).contains(value))
            .collect();
        rows.sort_unstable();
        rows.into_iter().map(|(_, id)| id).collect()
    }

    fn has_duplicate_tag(&self) -> bool {
        let mut known = BTreeSet::new();
        let mut tags = self.0.values().filter_map(|item| item.tag);
        tags.any(|tag| !known.insert(tag))
    }
}

fn stamp(item: Option<Item>) -> String {
    item.map_or_else(|| "-".to_owned(), |item| item.stamp.to_string())
}

fn joined(words: impl Iterator<Item = String>) -> String {
    words.collect::<Vec<_>>().join(" ")
}
