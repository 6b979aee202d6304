//! The kinds of entries and keys that `formats/list.txt` has, and those that a replay meets.
//!
//! A kind is a constant for an entry or key, or a case of a `oneof` or enumeration of this crate
//! that an entry can contain. Entries are decoded with the list as their schema, so a new kind
//! needs no code here.

use std::collections::{BTreeMap, BTreeSet};

use prost::encoding::{WireType, decode_key, decode_varint};

use super::replay::Step;
use crate::raft::apply::split_key;
use crate::raft::types::HEADER_BYTES;
use crate::storage::state_key::StateKey;

/// The kinds of entries whose bodies have cases, with their messages.
const BODIES: [(&str, &str); 2] = [
    ("entry::KIND_CATALOG", "odgm::CatalogEntry"),
    ("entry::KIND_SHARED", "odgm::SharedEntry"),
];
const CLASS_NUMBER_BYTES: usize = 8;
const OBJECT_HEAD: &str = "state-key::OBJECT_HEAD";
const OBJECT_FIELD: &str = "state-key::OBJECT_FIELD";

/// A line `VERSION KIND NAME = SHAPE` of the list.
#[derive(Clone, Copy)]
struct Line<'l> {
    version: u32,
    name: &'l str,
    shape: &'l str,
}

impl<'l> Line<'l> {
    /// The type in the shape, if it follows one of these words.
    fn type_after(self, words: &[&str]) -> Option<&'l str> {
        let (rest, name) = self.shape.rsplit_once(' ')?;
        let word = rest.rsplit(' ').next()?;
        (words.contains(&word) && !rest.contains("map ")).then_some(name)
    }

    /// The bytes of a constant such as `7`, `0x1a` or `Kind(&[0x09,0x0a])`.
    fn bytes(self) -> Vec<u8> {
        let byte = |word: &str| match word.strip_prefix("0x") {
            Some(digits) => u8::from_str_radix(digits, 16).ok(),
            None => word.parse().ok(),
        };
        self.shape.split(['[', ',', ']']).filter_map(byte).collect()
    }
}

/// What the steps of replays have contained.
pub(super) struct Coverage<'l> {
    /// The constants by their groups, and the fields and cases by their types.
    members: BTreeMap<&'l str, Vec<Line<'l>>>,
    met: BTreeSet<&'l str>,
    /// The first two bytes after the class number, of keys that belong to no object.
    key_starts: BTreeSet<Vec<u8>>,
}

impl<'l> Coverage<'l> {
    pub(super) fn new(list: &'l str) -> Self {
        let parse = |text: &'l str| {
            let (version, rest) = text.split_once(' ')?;
            let (kind, rest) = rest.split_once(' ')?;
            let (name, shape) = rest.split_once(" = ")?;
            let (owner, _) = match kind {
                "constant" => name.split_once("::")?,
                "proto" => name.split_once('.')?,
                _ => return None,
            };
            let version = version.parse().ok()?;
            let line = Line {
                version,
                name,
                shape,
            };
            Some((owner, line))
        };

        let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (owner, line) in list.lines().filter_map(parse) {
            members.entry(owner).or_default().push(line);
        }
        Self {
            members,
            met: BTreeSet::new(),
            key_starts: BTreeSet::new(),
        }
    }

    /// The names of all kinds up to a cluster version.
    pub(super) fn kinds(&self, version: u32) -> BTreeSet<&'l str> {
        let mut kinds = self.members["entry"].clone();
        kinds.extend(self.keys().into_iter().map(|(line, _)| line));

        let mut types = BTreeSet::new();
        let mut next: Vec<&str> = BODIES.iter().map(|(_, message)| *message).collect();
        while let Some(name) = next.pop() {
            if !name.starts_with("odgm::") || !types.insert(name) {
                continue;
            }
            for line in &self.members[name] {
                next.extend(line.type_after(&["message", "group", "oneof"]));
                let cases = line.type_after(&["oneof", "enumeration"]);
                if let Some(cases) = cases.filter(|it| it.starts_with("odgm::")) {
                    kinds.extend(&self.members[cases]);
                }
            }
        }

        kinds.retain(|line| line.version <= version);
        kinds.into_iter().map(|line| line.name).collect()
    }

    /// Whether a step had this kind.
    pub(super) fn has(&self, kind: &str) -> bool {
        let is_stored = |(line, bytes): &(Line<'_>, Vec<u8>)| {
            line.name == kind && self.key_starts.iter().any(|key| key.starts_with(bytes))
        };
        // The keys of objects have bytes that other kinds have too.
        let is_of_object = [OBJECT_HEAD, OBJECT_FIELD].contains(&kind);
        self.met.contains(kind) || (!is_of_object && self.keys().iter().any(is_stored))
    }

    /// Notes the kinds in an entry, and in the state after it.
    pub(super) fn add(&mut self, step: &Step<'_>) {
        let mut kinds = self.members["entry"].iter();
        let kind = *kinds.find(|it| it.bytes() == [step.entry[1]]).unwrap();
        self.met.insert(kind.name);
        if let Some((_, message)) = BODIES.iter().find(|(name, _)| *name == kind.name) {
            self.add_message(message, &mut &step.entry[HEADER_BYTES..]);
        }

        for record in step.state.view().read(None, usize::MAX).unwrap() {
            let (_, key) = split_key(&record.key);
            match StateKey::parse_record(key) {
                Some(StateKey::Head { .. }) => self.met.insert(OBJECT_HEAD),
                Some(StateKey::Field { .. }) => self.met.insert(OBJECT_FIELD),
                _ => {
                    let start = key.iter().skip(CLASS_NUMBER_BYTES).take(2);
                    self.key_starts.insert(start.copied().collect())
                }
            };
        }
    }

    /// The kinds of keys, with the bytes that follow the class number.
    fn keys(&self) -> Vec<(Line<'l>, Vec<u8>)> {
        let with_bytes = |line: &Line<'l>| (*line, line.bytes());
        let mut keys: Vec<_> = self.members["state-key"].iter().map(with_bytes).collect();
        keys.retain(|(line, _)| line.shape.starts_with("0x"));
        keys.extend(self.members["message-key"].iter().map(with_bytes));

        let catalog = keys.iter().find(|it| it.0.name == "state-key::CATALOG");
        let catalog = catalog.unwrap().1.clone();
        for line in &self.members["catalog-key"] {
            keys.push((*line, [catalog.clone(), line.bytes()].concat()));
        }
        keys
    }

    /// Notes the cases in a message, which ends with the bytes or with its group.
    fn add_message(&mut self, message: &str, bytes: &mut &[u8]) {
        let fields = self.fields(message);
        let mut numbers = BTreeMap::new();
        while !bytes.is_empty() {
            let (tag, wire_type) = decode_key(bytes).unwrap();
            let field = fields.get(&tag).filter(|_| wire_type != WireType::EndGroup);
            self.met.extend(field.map(|field| field.name));
            let inner = field.and_then(|field| field.type_after(&["message", "group"]));

            match wire_type {
                WireType::Varint => _ = numbers.insert(tag, decode_varint(bytes).unwrap()),
                WireType::ThirtyTwoBit => *bytes = &bytes[4..],
                WireType::SixtyFourBit => *bytes = &bytes[8..],
                WireType::LengthDelimited => {
                    let length = decode_varint(bytes).unwrap() as usize;
                    let mut value = bytes.split_off(..length).unwrap();
                    if let Some(inner) = inner {
                        self.add_message(inner, &mut value);
                    }
                }
                WireType::StartGroup => self.add_message(inner.unwrap(), bytes),
                WireType::EndGroup => break,
            }
        }

        // The case with the number 0 is not encoded.
        for (tag, field) in fields {
            let number = numbers.get(&tag).unwrap_or(&0).to_string();
            let enumeration = field.type_after(&["enumeration"]);
            let cases = enumeration.and_then(|name| self.members.get(name));
            let case = cases.into_iter().flatten().find(|it| it.shape == number);
            self.met.extend(case.map(|case| case.name));
        }
    }

    /// The fields of a message and the cases of its `oneof`s, by their tags.
    fn fields(&self, message: &str) -> BTreeMap<u32, Line<'l>> {
        let mut fields = BTreeMap::new();
        for line in self.members.get(message).into_iter().flatten() {
            if let Some(cases) = line.type_after(&["oneof"]) {
                fields.extend(self.fields(cases));
            } else if let Some((tag, _)) = line.shape.split_once(' ') {
                fields.insert(tag.parse().unwrap(), *line);
            }
        }
        fields
    }
}
