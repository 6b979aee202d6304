//! The kinds of keys and entries, and the other constants that are stored or sent.

use std::collections::BTreeSet;

use syn::visit::{self, Visit};
use syn::{Attribute, Expr, Ident, ImplItemConst, ItemConst, ItemEnum, Type};

use super::line::{Kind, Line, texts};
use super::rust_source::{SourceFile, named_features, text_of};

/// The name of a group in the list; the beginning of the paths of its files; and the types or names
/// of its constants. A constant belongs to the first group that selects it.
type Group = (&'static str, &'static str, &'static [&'static str]);

const GROUPS: &[Group] = &[
    (
        "state-key",
        "odgm/src/storage/key_layout.rs",
        &["u8", "u64", "ClassId"],
    ),
    ("message-key", "odgm/src/messaging/keys.rs", &["Kind"]),
    ("catalog-key", "odgm/src/catalog/record_keys.rs", &["u8"]),
    ("index-key", "odgm/src/index/", &["u8"]),
    ("index-key", "crates/types/src/indexes/", &["u8"]),
    ("grid", "crates/types/src/ordered_text.rs", &["u8"]),
    ("log-key", "odgm/src/storage/log_keys.rs", &["u64"]),
    ("entry", "odgm/src/raft/log/log_codec.rs", &["u8"]),
    (
        "record",
        "odgm/src/records/",
        &[
            "u8",
            "&str",
            "INCARNATION_POSITION_BITS",
            "DELETED_INCARNATION",
        ],
    ),
    (
        "data-dir",
        "odgm/src/storage/data_dir.rs",
        &["&str", "DATABASES"],
    ),
    (
        "data-dir",
        "odgm/src/storage/active_version.rs",
        &["FORMAT"],
    ),
    // This finds a kind in a new file.
    (
        "grid",
        "odgm/src/",
        &["u8", "PARTITION_MARK", "EXPIRING_FAMILY"],
    ),
    (
        "catalog-view",
        "crates/types/src/catalog/view_encoding.rs",
        &["u32"],
    ),
    (
        "class",
        "crates/types/src/catalog/",
        &["SECTION", "STATE_VERSION_FIELD", "IMPORT_FIELD"],
    ),
    (
        "access",
        "crates/types/src/access/",
        &["KEY_CALLER_PREFIX", "JWT_CALLER_PREFIX", "TOKEN_PREFIX"],
    ),
    (
        "invocation-id",
        "crates/types/src/invocation_id.rs",
        &["char", "&str"],
    ),
    (
        "object",
        "crates/types/src/",
        &["SLOTS", "PREFIX_END", "COLLECTION_SEPARATOR"],
    ),
    (
        "mesh-key",
        "crates/mesh/src/transport/key_expressions.rs",
        &["&str"],
    ),
    ("assets", "host/wasm/src/assets.rs", &["SECTION"]),
    ("components", "host/wasm/src/compiler/", &["COMPONENTS_DIR"]),
    (
        "http-error",
        "host/wasm/src/journal/response_record.rs",
        &["u32", "PLAIN_ERRORS"],
    ),
    ("cursor", "gateway/src/http/page_token.rs", &["ListingKind"]),
    (
        "backup",
        "cli/src/backup_store/",
        &["BACKUPS", "PIECES", "SEGMENTS", "ENTRIES", "COMPONENTS"],
    ),
];

pub(super) fn lines(files: &[SourceFile]) -> Vec<Line> {
    lines_of_groups(files, GROUPS)
}

fn lines_of_groups(files: &[SourceFile], groups: &[Group]) -> Vec<Line> {
    let mut reader = Reader {
        groups,
        path: "",
        lines: Vec::new(),
        used: BTreeSet::new(),
    };
    for file in files {
        reader.path = &file.path;
        reader.visit_file(&file.syntax);
    }

    for &(group, path, selectors) in groups {
        for &selector in selectors {
            let is_used = reader.used.contains(&(group, selector));
            assert!(is_used, "{path} has no constant {selector}: correct GROUPS");
        }
    }
    reader.lines
}

struct Reader<'a> {
    groups: &'a [Group],
    path: &'a str,
    lines: Vec<Line>,
    /// The groups and their selectors that have found a constant.
    used: BTreeSet<(&'static str, &'static str)>,
}

impl Reader<'_> {
    /// The name in the list, if a group selects the item.
    fn select(&mut self, name: &Ident, ty: &str) -> Option<String> {
        let mut groups = self.groups.iter().filter(|it| self.path.starts_with(it.1));
        let (group, selector) = groups.find_map(|&(group, _, selectors)| {
            let selector = selectors.iter().find(|&&it| name == it || ty == it)?;
            Some((group, *selector))
        })?;
        self.used.insert((group, selector));
        Some(format!("{group}::{name}"))
    }

    /// A table gets a line for each position, so that it can grow.
    fn add_constant(&mut self, attributes: &[Attribute], name: &Ident, ty: &Type, value: &Expr) {
        let Some(name) = self.select(name, &text_of(ty)) else {
            return;
        };
        let gates = named_features(attributes, &[]);
        if let Expr::Array(table) = value {
            for (at, item) in table.elems.iter().enumerate() {
                self.add(format!("{name}.{at}"), item, gates.clone());
            }
        } else {
            self.add(name, value, gates);
        }
    }

    fn add(&mut self, name: String, value: &Expr, gates: Vec<String>) {
        self.lines
            .push(Line::new(Kind::Constant, name, text_of(value), gates));
    }
}

impl<'ast> Visit<'ast> for Reader<'_> {
    fn visit_item_const(&mut self, item: &'ast ItemConst) {
        self.add_constant(&item.attrs, &item.ident, &item.ty, &item.expr);
    }

    fn visit_impl_item_const(&mut self, item: &'ast ImplItemConst) {
        self.add_constant(&item.attrs, &item.ident, &item.ty, &item.expr);
    }

    fn visit_item_enum(&mut self, item: &'ast ItemEnum) {
        if let Some(name) = self.select(&item.ident, "") {
            for case in &item.variants {
                let number = &case.discriminant.as_ref().unwrap().1;
                let gates = named_features(&case.attrs, &item.attrs);
                self.add(format!("{name}.{}", case.ident), number, gates);
            }
        }
        visit::visit_item_enum(self, item);
    }
}

#[test]
fn constants_are_selected_by_type_or_name() {
    let source = r#"
        /// See `Feature::Words`.
        const WORD: Kind = Kind(&[0x09, 0x13]);
        const BATCH: usize = 7;
        const TABLE: [Error; 2] = [Error::A, Error::B];
        impl Reader { const NAME: &str = "a b"; }
        enum Listing { Class = 1 }
    "#;
    let files = [SourceFile::parse("odgm/src/keys.rs", source)];
    let groups: [Group; 2] = [
        ("key", "odgm/src/keys.rs", &["Kind"]),
        ("other", "odgm/", &["TABLE", "&str", "Listing"]),
    ];
    assert_eq!(
        texts(&lines_of_groups(&files, &groups)),
        [
            "constant key::WORD = Kind(&[0x09,0x13]) if Words",
            "constant other::TABLE.0 = Error::A",
            "constant other::TABLE.1 = Error::B",
            r#"constant other::NAME = "a b""#,
            "constant other::Listing.Class = 1",
        ]
    );
}
