//! The fields and cases of the types that derive their encoding with prost.
//!
//! A shape has what decides the bytes: the tag, the label and the type. How Rust holds the value,
//! such as in a `Box` or as `Bytes`, does not count.

use std::collections::BTreeSet;

use syn::parse::ParseStream;
use syn::punctuated::Punctuated;
use syn::{Attribute, Ident, Item, ItemMacro, Lit, Token, Type};

use super::line::{Kind, Line, texts};
use super::rust_source::{SourceFile, arguments, has, named_features, split_type, text_of};
use crate::imports::attributes_and_name;

/// The crate whose types all others use.
const SHARED_CRATE: &str = "types";

pub(super) fn lines(files: &[SourceFile]) -> Vec<Line> {
    let mut defined = BTreeSet::new();
    for file in files {
        for (attributes, name) in file.syntax.items.iter().map(attributes_and_name) {
            let derives = |what: &&str| has(attributes, "derive", what);
            if ["Message", "Oneof", "Enumeration"].iter().any(derives) {
                defined.insert(format!("{}::{}", file.crate_name(), name.unwrap()));
            }
        }
    }

    let mut lines = Vec::new();
    for file in files {
        let mut reader = Reader {
            own_crate: file.crate_name(),
            defined: &defined,
            lines: &mut lines,
        };
        for item in &file.syntax.items {
            reader.add_item(item);
        }
    }
    lines
}

struct Reader<'a> {
    own_crate: &'a str,
    /// The types of all crates, as `crate::Type`.
    defined: &'a BTreeSet<String>,
    lines: &'a mut Vec<Line>,
}

impl Reader<'_> {
    fn add_item(&mut self, item: &Item) {
        match item {
            Item::Struct(message) if has(&message.attrs, "derive", "Message") => {
                for (at, field) in message.fields.iter().enumerate() {
                    let name = field
                        .ident
                        .as_ref()
                        .map_or(at.to_string(), Ident::to_string);
                    let shape = self.shape(&field.attrs, &field.ty);
                    let gates = named_features(&field.attrs, &message.attrs);
                    self.add(&format!("{}.{name}", message.ident), shape, gates);
                }
            }
            Item::Enum(cases) if has(&cases.attrs, "derive", "Oneof") => {
                for case in &cases.variants {
                    let shape = self.shape(&case.attrs, &case.fields.iter().next().unwrap().ty);
                    let gates = named_features(&case.attrs, &cases.attrs);
                    self.add(&format!("{}.{}", cases.ident, case.ident), shape, gates);
                }
            }
            Item::Enum(cases) if has(&cases.attrs, "derive", "Enumeration") => {
                for case in &cases.variants {
                    let number = text_of(&case.discriminant.as_ref().unwrap().1);
                    let gates = named_features(&case.attrs, &cases.attrs);
                    self.add(&format!("{}.{}", cases.ident, case.ident), number, gates);
                }
            }
            Item::Macro(table) if table.mac.path.is_ident("codes") => self.add_codes(table),
            _ => {}
        }
    }

    /// Reads the rows `Case = number, text, HTTP status, gRPC code, title;`. The title can change.
    fn add_codes(&mut self, table: &ItemMacro) {
        let rows = |input: ParseStream<'_>| {
            while !input.is_empty() {
                let comments = input.call(Attribute::parse_outer)?;
                let case: Ident = input.parse()?;
                input.parse::<Token![=]>()?;
                let columns = Punctuated::<Lit, Token![,]>::parse_separated_nonempty(input)?;
                input.parse::<Token![;]>()?;

                let stable: Vec<_> = columns.iter().take(4).map(text_of).collect();
                let gates = named_features(&comments, &[]);
                self.add(&format!("Code.{case}"), stable.join(" "), gates);
            }
            Ok(())
        };
        table.mac.parse_body_with(rows).unwrap();
    }

    fn add(&mut self, member: &str, shape: String, gates: Vec<String>) {
        let name = format!("{}::{member}", self.own_crate);
        self.lines.push(Line::new(Kind::Proto, name, shape, gates));
    }

    /// The tag, the label and the type. A `oneof` has no tag: its cases have lines of their own.
    fn shape(&self, attributes: &[Attribute], ty: &Type) -> String {
        let mut tag = None;
        let mut label = None;
        let mut encoding = None;
        for (word, value) in arguments(attributes, "prost") {
            match (word.as_str(), value) {
                ("tag", value) => tag = value,
                ("tags" | "boxed", _) => {}
                ("optional" | "required" | "repeated", _) => label = Some(word),
                ("message" | "group", _) => encoding = Some(format!("{word} {}", self.held(ty))),
                ("enumeration" | "oneof", Some(path)) => {
                    let name = path.rsplit("::").next().unwrap();
                    encoding = Some(format!("{word} {}", self.qualified(name)));
                }
                ("btree_map", Some(types)) if types.ends_with("message") => {
                    encoding = Some(format!("map {types} {}", self.held(ty)));
                }
                ("btree_map", Some(types)) => encoding = Some(format!("map {types}")),
                ("bytes", _) | (_, None) => encoding = Some(word),
                (_, Some(_)) => panic!("the list of formats does not know `#[prost({word})]`"),
            }
        }

        let is_oneof = has(attributes, "prost", "oneof");
        assert!(
            tag.is_some() || is_oneof,
            "a field of type {} has no tag",
            text_of(ty)
        );
        let words: Vec<_> = [tag, label, encoding].into_iter().flatten().collect();
        words.join(" ")
    }

    /// The message inside any options, boxes and collections.
    fn held(&self, ty: &Type) -> String {
        match split_type(ty) {
            (_, Some(inner)) => self.held(inner),
            (name, None) => self.qualified(&name),
        }
    }

    /// Adds the crate to the name of a type. Types with an encoding by hand or by a macro get none.
    fn qualified(&self, name: &str) -> String {
        let near = [self.own_crate, SHARED_CRATE].map(|it| format!("{it}::{name}"));
        let suffix = format!("::{name}");
        let found = near.iter().find(|it| self.defined.contains(*it));
        let found = found.or_else(|| self.defined.iter().find(|it| it.ends_with(&suffix)));
        found.map_or(name, String::as_str).to_owned()
    }
}

#[test]
fn fields_and_cases_are_read_without_their_rust_types() {
    let source = r#"
        #[derive(prost::Message)]
        struct Commit {
            #[prost(message, optional, boxed, tag = "1")]
            change: Option<Box<Change>>,
            /// Needs [`Feature::Words`].
            #[prost(bytes = "bytes", repeated, tag = "2")]
            words: Vec<Bytes>,
            #[prost(oneof = "Change", tags = "3")]
            next: Option<Change>,
        }
        /// Since `Feature::Modes`.
        #[derive(Oneof)]
        enum Change { #[prost(enumeration = "super::Mode", tag = "3")] Set(i32) }
        #[derive(prost::Enumeration)]
        enum Mode { Merge = 0 }
        codes! { Denied = 3, "denied", 403, 7, "not allowed"; }
        #[cfg(test)]
        #[derive(prost::Enumeration)]
        enum OfTests { Any = 0 }
    "#;
    assert_eq!(
        texts(&lines(&[SourceFile::parse("odgm/src/lib.rs", source)])),
        [
            "proto odgm::Commit.change = 1 optional message odgm::Change",
            "proto odgm::Commit.words = 2 repeated bytes if Words",
            "proto odgm::Commit.next = oneof odgm::Change",
            "proto odgm::Change.Set = 3 enumeration odgm::Mode if Modes",
            "proto odgm::Mode.Merge = 0",
            r#"proto odgm::Code.Denied = 3 "denied" 403 7"#,
        ]
    );
}
