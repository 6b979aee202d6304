//! The keys of the TOML and JSON documents that serde reads, by their paths from the root.
//!
//! In a path, `*` stands for any key of a map, and `:` precedes a case of an enum. The names of the
//! Rust types do not appear, unless a type has a parser of its own or contains itself.

use oprc_types::limits::LIMIT_SETTINGS;
use syn::{Attribute, Fields, Item, ItemEnum, Type};

use super::line::{Kind, Line, REQUIRED, texts};
use super::rust_source::{SourceFile, arguments, has, named_features, split_type};
use crate::imports::attributes_and_name;

/// The kind of a document, the path of its root, and the file and name of its type.
const ROOTS: [(Kind, &str, &str, &str); 6] = [
    (Kind::Manifest, "", "crates/types/src/manifest.rs", "File"),
    (
        Kind::Declaration,
        "classes.*",
        "crates/types/src/catalog/declarations.rs",
        "ClassDeclaration",
    ),
    (
        Kind::Declaration,
        "assets",
        "host/wasm/src/assets.rs",
        "ListedFile",
    ),
    (
        Kind::Backup,
        "manifest",
        "cli/src/backup_store/manifest.rs",
        "Manifest",
    ),
    (
        Kind::Backup,
        "segment",
        "cli/src/backup_store/archive.rs",
        "Segment",
    ),
    (
        Kind::Export,
        "line",
        "cli/src/commands/class/transfer/line.rs",
        "Line",
    ),
];

/// The keys of the manifest that `docs/reference/stability.md` calls experimental.
const EXPERIMENTAL: [&str; 3] = [
    "class.deterministic",
    "class.external",
    "class.instances:reused",
];

pub(super) fn lines(files: &[SourceFile]) -> Vec<Line> {
    let mut lines = Vec::new();
    for (kind, path, file, name) in ROOTS {
        lines.extend(lines_of_root(files, kind, path, file, name));
    }
    for setting in LIMIT_SETTINGS {
        let name = format!("class.limits.{}", setting.key);
        lines.push(Line::new(Kind::Manifest, name, "u64".into(), Vec::new()));
    }

    lines.retain(|line| {
        !EXPERIMENTAL.contains(&&*line.name) && !EXPERIMENTAL.contains(&line.owner())
    });
    lines
}

fn lines_of_root(
    files: &[SourceFile],
    kind: Kind,
    path: &str,
    file: &str,
    name: &str,
) -> Vec<Line> {
    let mut reader = Reader {
        files,
        kind,
        open: Vec::new(),
        lines: Vec::new(),
    };
    let from = files.iter().find(|it| it.path == file);
    let shape = from.map(|from| reader.named_type(from, path, name));
    assert_eq!(
        shape.as_deref(),
        Some("table"),
        "{file} lacks {name}: correct ROOTS"
    );
    reader.lines
}

struct Reader<'a> {
    files: &'a [SourceFile],
    kind: Kind,
    /// The types that contain the current one, with their paths.
    open: Vec<(String, String)>,
    lines: Vec<Line>,
}

impl<'a> Reader<'a> {
    /// Adds the lines below a value at `path`, and returns its shape. `from` has the type's use.
    fn value(&mut self, from: &'a SourceFile, path: &str, ty: &Type) -> String {
        let (name, inner) = split_type(ty);
        match (name.as_str(), inner) {
            ("Vec" | "BTreeSet", Some(item)) => format!("list of {}", self.value(from, path, item)),
            ("BTreeMap" | "HashMap" | "IndexMap", Some(item)) => {
                format!("map of {}", self.value(from, &format!("{path}.*"), item))
            }
            (_, Some(held)) => self.value(from, path, held),
            ("String" | "PathBuf", None) => "string".into(),
            (name, None) => self.named_type(from, path, name),
        }
    }

    fn named_type(&mut self, from: &'a SourceFile, path: &str, name: &str) -> String {
        if let Some((_, outer)) = self.open.iter().find(|it| it.0 == name) {
            return format!("as {outer}");
        }
        let Some((file, item)) = self.definition(from, name) else {
            return name.to_owned();
        };

        self.open.push((name.to_owned(), path.to_owned()));
        let shape = match item {
            Item::Struct(table) => self.fields(file, path, &table.attrs, &table.fields),
            Item::Enum(cases) => self.cases(file, path, cases),
            Item::Type(alias) => self.value(file, path, &alias.ty),
            _ => unreachable!("only types derive Deserialize"),
        };
        self.open.pop();
        shape
    }

    /// The alias, or the type that derives `Deserialize`, in the same file or else the same crate.
    fn definition(&self, from: &'a SourceFile, name: &str) -> Option<(&'a SourceFile, &'a Item)> {
        let is_wanted = |item: &&Item| {
            let (attributes, own) = attributes_and_name(item);
            own.is_some_and(|own| own == name)
                && (matches!(item, Item::Type(_)) || has(attributes, "derive", "Deserialize"))
        };
        let others = self
            .files
            .iter()
            .filter(|it| it.crate_name() == from.crate_name());
        let mut files = [from].into_iter().chain(others);
        files.find_map(|file| Some((file, file.syntax.items.iter().find(is_wanted)?)))
    }

    fn fields(
        &mut self,
        file: &'a SourceFile,
        path: &str,
        table: &[Attribute],
        fields: &Fields,
    ) -> String {
        if let Fields::Unnamed(wrapped) = fields {
            return self.value(file, path, &wrapped.unnamed[0].ty);
        }

        for field in fields.iter().filter(|it| !has(&it.attrs, "serde", "skip")) {
            if has(&field.attrs, "serde", "flatten") {
                self.value(file, path, &field.ty);
                continue;
            }
            let is_optional = split_type(&field.ty).0 == "Option"
                || has(&field.attrs, "serde", "default")
                || has(table, "serde", "default");
            let label = if is_optional { "" } else { REQUIRED };

            for key in keys(
                &field.ident.as_ref().unwrap().to_string(),
                &field.attrs,
                table,
            ) {
                let name = format!("{path}.{key}").trim_start_matches('.').to_owned();
                let shape = format!("{label}{}", self.value(file, &name, &field.ty));
                let gates = named_features(&field.attrs, table);
                self.lines.push(Line::new(self.kind, name, shape, gates));
            }
        }
        "table".into()
    }

    fn cases(&mut self, file: &'a SourceFile, path: &str, cases: &ItemEnum) -> String {
        for case in &cases.variants {
            let gates = named_features(&case.attrs, &cases.attrs);
            if has(&cases.attrs, "serde", "untagged") {
                let shape = self.fields(file, path, &case.attrs, &case.fields);
                self.lines.push(Line::new(
                    self.kind,
                    format!("{path}:({shape})"),
                    shape,
                    gates,
                ));
                continue;
            }

            for key in keys(&case.ident.to_string(), &case.attrs, &cases.attrs) {
                let name = format!("{path}:{key}");
                let shape = match &case.fields {
                    Fields::Unit => "case".into(),
                    fields => self.fields(file, &name, &case.attrs, fields),
                };
                self.lines
                    .push(Line::new(self.kind, name, shape, gates.clone()));
            }
        }
        "choice".into()
    }
}

/// The name of a field or case in the document, and its aliases.
fn keys(ident: &str, own: &[Attribute], of_type: &[Attribute]) -> Vec<String> {
    let values = |attributes, wanted: &'static str| {
        let all = arguments(attributes, "serde").into_iter();
        all.filter_map(move |(word, value)| value.filter(|_| word == wanted))
    };
    let styled = || match values(of_type, "rename_all").next() {
        Some(style) => in_style(ident, &style),
        None => ident.to_owned(),
    };
    let name = values(own, "rename").next().unwrap_or_else(styled);
    [name].into_iter().chain(values(own, "alias")).collect()
}

/// Applies serde's `rename_all` to a name in `snake_case` or `PascalCase`.
fn in_style(ident: &str, style: &str) -> String {
    let mut snake_case = String::new();
    for letter in ident.chars() {
        if letter.is_uppercase() && !snake_case.is_empty() {
            snake_case.push('_');
        }
        snake_case.push(letter.to_ascii_lowercase());
    }

    match style {
        "lowercase" => ident.to_lowercase(),
        "snake_case" => snake_case,
        "kebab-case" => snake_case.replace('_', "-"),
        "camelCase" => {
            let append = |text: String, word: &str| text + &word[..1].to_uppercase() + &word[1..];
            let mut words = snake_case.split('_');
            let first = words.next().unwrap().to_owned();
            words.fold(first, append)
        }
        _ => panic!("the list of formats does not know the style {style}"),
    }
}

#[test]
fn keys_are_read_by_their_paths() {
    let source = r#"
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Root {
            #[serde(rename = "on", alias = "when")]
            event: String,
            #[serde(default)]
            sub_tables: BTreeMap<String, Table>,
        }
        #[derive(Deserialize)]
        struct Table {
            /// `Feature::Modes`
            missed: Option<Missed>,
            inner: Vec<Table>,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "kebab-case")]
        enum Missed { RunOnce }
    "#;
    let files = [SourceFile::parse("cli/src/a.rs", source)];
    assert_eq!(
        texts(&lines_of_root(
            &files,
            Kind::Manifest,
            "",
            "cli/src/a.rs",
            "Root"
        )),
        [
            "manifest on = required string",
            "manifest when = required string",
            "manifest subTables.*.missed:run-once = case",
            "manifest subTables.*.missed = choice if Modes",
            "manifest subTables.*.inner = required list of as subTables.*",
            "manifest subTables = map of table",
        ]
    );
}
