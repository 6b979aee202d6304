//! The types and functions that the host provides or calls, and the items of their worlds.
//!
//! A component links only if its types equal those of the host. So a type is one line with all its
//! fields or cases, and no case can be added to it. The same holds for the functions of an
//! interface that guests export. Items with `@unstable` are left out.

use std::fs;

use oprc_tests::root;
use wit_parser::{
    Function, Handle, PackageName, SourceMap, Stability, Type, TypeDefKind, TypeId, TypeOwner,
    UnresolvedPackage, World, WorldItem, WorldKey,
};

use super::line::{Kind, Line, texts};
use crate::source_files::with_extension;

/// Each file below these folders is one package.
const FOLDERS: [&str; 2] = ["wit", "host/wit"];

pub(super) fn lines() -> Vec<Line> {
    let folders = FOLDERS.map(|folder| root().join(folder));
    let mut files = with_extension("wit");
    files.retain(|file| folders.iter().any(|folder| file.starts_with(folder)));

    let texts = files.iter().map(|file| fs::read_to_string(file).unwrap());
    texts.flat_map(|text| lines_of_package(&text)).collect()
}

fn lines_of_package(text: &str) -> Vec<Line> {
    let mut sources = SourceMap::default();
    sources.push_str("package.wit", text);
    let parsed = sources
        .parse()
        .map_err(|(sources, error)| error.render(&sources));
    let package = parsed.unwrap().main;

    let mut reader = Reader {
        package: &package,
        lines: Vec::new(),
    };
    for (_, interface) in &package.interfaces {
        let Some(owner) = &interface.name else {
            continue;
        };
        for (name, id) in &interface.types {
            let ages = [&package.types[*id].stability, &interface.stability];
            reader.add(owner, name, reader.definition(*id), ages);
        }
        for (name, function) in &interface.functions {
            let ages = [&function.stability, &interface.stability];
            reader.add(owner, name, reader.signature(function), ages);
        }
    }
    for (_, world) in &package.worlds {
        reader.add_world(world);
    }
    reader.lines
}

struct Reader<'a> {
    package: &'a UnresolvedPackage,
    lines: Vec<Line>,
}

impl Reader<'_> {
    /// `ages` are the annotations of the item and of its interface or world.
    fn add(&mut self, owner: &str, item: &str, shape: String, ages: [&Stability; 2]) {
        let mut gates = Vec::new();
        for age in ages {
            match age {
                Stability::Unstable { .. } => return,
                Stability::Stable { since, .. } => gates.push(since.to_string()),
                Stability::Unknown => {}
            }
        }

        // Versions that differ only in their patch number link with each other.
        let PackageName {
            namespace,
            name,
            version,
        } = &self.package.name;
        let (track, _) = PackageName::version_compat_track_string(version.as_ref().unwrap());
        let name = format!(
            "{namespace}:{name}@{track}/{owner}.{}",
            item.replace('.', "/")
        );
        self.lines.push(Line::new(Kind::Wit, name, shape, gates));
    }

    fn add_world(&mut self, world: &World) {
        for (direction, items) in [("import", &world.imports), ("export", &world.exports)] {
            for (key, item) in items {
                let name = match key {
                    WorldKey::Name(name) => name.as_str(),
                    WorldKey::Interface(id) => {
                        self.package.interfaces[*id].name.as_deref().unwrap()
                    }
                };
                let (shape, age) = match item {
                    WorldItem::Interface { id, stability, .. } if direction == "export" => {
                        let functions = self.package.interfaces[*id].functions.keys().cloned();
                        (format!("interface {{ {} }}", joined(functions)), stability)
                    }
                    WorldItem::Interface { stability, .. } => ("interface".into(), stability),
                    WorldItem::Function(function) => {
                        (self.signature(function), &function.stability)
                    }
                    WorldItem::Type { id, .. } => {
                        (self.definition(*id), &self.package.types[*id].stability)
                    }
                };
                self.add(
                    &world.name,
                    &format!("[{direction}]{name}"),
                    shape,
                    [age, &world.stability],
                );
            }
        }
    }

    fn signature(&self, function: &Function) -> String {
        let keyword = if function.kind.is_async() {
            "async func"
        } else {
            "func"
        };
        let params = function.params.iter();
        let params = joined(params.map(|it| format!("{}: {}", it.name, self.name_of(it.ty))));
        match function.result {
            Some(result) => format!("{keyword}({params}) -> {}", self.name_of(result)),
            None => format!("{keyword}({params})"),
        }
    }

    /// The name of a type, or its definition if it has none.
    fn name_of(&self, ty: Type) -> String {
        let Type::Id(id) = ty else {
            return format!("{ty:?}").to_lowercase();
        };
        let name = self.package.types[id].name.clone();
        name.unwrap_or_else(|| self.definition(id))
    }

    fn definition(&self, id: TypeId) -> String {
        let name = |ty: &Type| self.name_of(*ty);
        let optional = |ty: &Option<Type>| ty.as_ref().map_or("_".into(), name);
        match &self.package.types[id].kind {
            TypeDefKind::Record(record) => {
                let fields = record
                    .fields
                    .iter()
                    .map(|it| format!("{}: {}", it.name, name(&it.ty)));
                format!("record {{ {} }}", joined(fields))
            }
            TypeDefKind::Variant(variant) => {
                let cases = variant.cases.iter().map(|it| match &it.ty {
                    Some(ty) => format!("{}({})", it.name, name(ty)),
                    None => it.name.clone(),
                });
                format!("variant {{ {} }}", joined(cases))
            }
            TypeDefKind::Enum(all) => format!(
                "enum {{ {} }}",
                joined(all.cases.iter().map(|it| it.name.clone()))
            ),
            TypeDefKind::Flags(all) => format!(
                "flags {{ {} }}",
                joined(all.flags.iter().map(|it| it.name.clone()))
            ),
            TypeDefKind::Tuple(tuple) => format!("tuple<{}>", joined(tuple.types.iter().map(name))),
            TypeDefKind::Result(it) => {
                format!("result<{}, {}>", optional(&it.ok), optional(&it.err))
            }
            TypeDefKind::Option(ty) => format!("option<{}>", name(ty)),
            TypeDefKind::List(ty) => format!("list<{}>", name(ty)),
            TypeDefKind::FixedLengthList(ty, length) => format!("list<{}, {length}>", name(ty)),
            TypeDefKind::Map(key, value) => format!("map<{}, {}>", name(key), name(value)),
            TypeDefKind::Future(ty) => format!("future<{}>", optional(ty)),
            TypeDefKind::Stream(ty) => format!("stream<{}>", optional(ty)),
            TypeDefKind::Resource => "resource".into(),
            TypeDefKind::Handle(Handle::Own(id)) => name(&Type::Id(*id)),
            TypeDefKind::Handle(Handle::Borrow(id)) => format!("borrow<{}>", name(&Type::Id(*id))),
            TypeDefKind::Type(ty) => self.alias_of(*ty),
            TypeDefKind::Unknown => {
                panic!("the list of formats cannot follow types of other packages")
            }
        }
    }

    /// A `use` names the interface of its type.
    fn alias_of(&self, ty: Type) -> String {
        if let Type::Id(id) = ty
            && let TypeOwner::Interface(owner) = self.package.types[id].owner
            && let Some(interface) = &self.package.interfaces[owner].name
        {
            return format!("{interface}.{}", self.name_of(ty));
        }
        self.name_of(ty)
    }
}

fn joined(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

#[test]
fn types_and_functions_are_read_whole() {
    let package = "
        package oprc:demo@0.1.2;
        interface types {
            /// A comment.
            enum operator { equal, less }
            record condition { operator: operator, values: list<option<u8>> }
        }
        interface objects {
            use types.{condition};
            resource cursor { next: func() -> result<_, string>; }
            @since(version = 0.1.2)
            find: func(all: list<condition>) -> cursor;
            @unstable(feature = guess)
            guess: func();
        }
        world guest { import objects; export run: func(); export objects; }
    ";
    let lines = texts(&lines_of_package(package));
    let lines = lines
        .iter()
        .map(|line| line.replace("wit oprc:demo@0.1/", ""));
    assert_eq!(
        lines.collect::<Vec<_>>(),
        [
            "types.operator = enum { equal, less }",
            "types.condition = record { operator: operator, values: list<option<u8>> }",
            "objects.condition = types.condition",
            "objects.cursor = resource",
            "objects.[method]cursor/next = func(self: borrow<cursor>) -> result<_, string>",
            "objects.find = func(all: list<condition>) -> cursor if 0.1.2",
            "guest.[import]objects = interface",
            "guest.[export]run = func()",
            "guest.[export]objects = interface { [method]cursor.next, find, guess }",
        ]
    );
}
