//! Which file of a crate imports which, and the cycles among files and among top-level modules.
//!
//! A file depends on the file that defines what it names: `crate::`, `super::` and `self::` paths
//! are resolved, and a name that a module re-exports leads to where it comes from. Re-exporting is
//! no dependency in itself, so a `mod.rs` may be the public face of its folder. Code for tests does
//! not count. Neither do calls of methods, which only a compiler can resolve.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use syn::visit::{self, Visit};
use syn::{Attribute, Item, ItemMod, ItemUse, UseTree, Visibility};

/// Longer chains of re-exports are not followed, so that circular ones end.
const REEXPORTS_MAX: usize = 8;

/// The segments of a path, such as `["crate", "raft", "Group"]`.
type Segments = Vec<String>;

/// One module and what it names.
#[derive(Default)]
struct Module {
    /// Relative to the crate's source folder.
    file: String,
    children: Vec<ItemMod>,
    /// The items that it defines.
    items: BTreeSet<String>,
    /// Each path that it uses, as it is written.
    paths: Vec<Segments>,
    /// What it re-exports or imports: the local name and the path it stands for.
    imports: BTreeMap<String, Segments>,
    /// The paths of its `use path::*`.
    globs: Vec<Segments>,
}

/// The modules of one crate, by their paths from its root.
#[derive(Default)]
pub(crate) struct Crate {
    modules: BTreeMap<Segments, Module>,
}

impl Crate {
    /// Parses the crate whose `lib.rs` or `main.rs` lies in `source`.
    pub(crate) fn read(source: &Path) -> Self {
        let mut krate = Self::default();
        krate.load_file(source, &[], ["lib.rs", "main.rs"]);
        krate
    }

    /// The names of the modules directly below the one in `folder`, which is empty for the root.
    pub(crate) fn children(&self, folder: &str) -> BTreeSet<String> {
        let path: Segments = folder.split_terminator('/').map(str::to_owned).collect();
        let children = self.modules[&path].children.iter();
        children.map(|child| child.ident.to_string()).collect()
    }

    /// The files with code that is not only for tests.
    pub(crate) fn files(&self) -> BTreeSet<&str> {
        self.modules.values().map(|it| it.file.as_str()).collect()
    }

    /// Each pair of a file and another one that it depends on.
    pub(crate) fn imports(&self) -> BTreeSet<(&str, &str)> {
        let mut imports = BTreeSet::new();
        for (at, module) in &self.modules {
            for path in &module.paths {
                if let Some(defining) = self.resolve(at, path, 0) {
                    imports.insert((module.file.as_str(), self.modules[&defining].file.as_str()));
                }
            }
        }
        imports.retain(|(user, used)| user != used);
        imports
    }

    /// The cycles among files, and then those among top-level modules, each as one line.
    pub(crate) fn cycles(&self) -> Vec<String> {
        let files = self.imports();
        let modules = files
            .iter()
            .map(|(user, used)| (top_module(user), top_module(used)))
            .filter(|(user, used)| user != used)
            .collect();
        cycles(&files).into_iter().chain(cycles(&modules)).collect()
    }

    fn load_file(&mut self, source: &Path, path: &[String], candidates: [&str; 2]) {
        let file = candidates.iter().find(|file| source.join(file).exists());
        let file = file.unwrap_or_else(|| panic!("{} lacks {candidates:?}", source.display()));
        let text = fs::read_to_string(source.join(file)).unwrap();
        self.load(source, path, file, &syn::parse_file(&text).unwrap().items);
    }

    fn load(&mut self, source: &Path, path: &[String], file: &str, items: &[Item]) {
        let mut module = Module {
            file: file.to_owned(),
            ..Module::default()
        };
        for item in items {
            module.visit_item(item);
        }

        for child in &module.children {
            let path = [path, &[child.ident.to_string()]].concat();
            if let Some((_, items)) = &child.content {
                self.load(source, &path, file, items);
            } else if !child.attrs.iter().any(|it| it.path().is_ident("path")) {
                let stem = path.join("/");
                self.load_file(
                    source,
                    &path,
                    [&format!("{stem}.rs"), &format!("{stem}/mod.rs")],
                );
            }
        }
        self.modules.insert(path.to_vec(), module);
    }

    /// The module that defines what `path` names in the module `at`; `None` if it is of another
    /// crate.
    fn resolve(&self, at: &[String], path: &[String], reexports: usize) -> Option<Segments> {
        if reexports > REEXPORTS_MAX {
            return None;
        }
        let (reached, rest) = self.enter_modules(at, path);
        let Some((name, rest)) = rest.split_first() else {
            return Some(reached);
        };

        let module = &self.modules[&reached];
        if module.items.contains(name) {
            return Some(reached);
        }
        if let Some(imported) = module.imports.get(name) {
            return self.resolve(&reached, &[imported, rest].concat(), reexports + 1);
        }
        for glob in &module.globs {
            let (inner, unknown) = self.enter_modules(&reached, glob);
            if unknown.is_empty()
                && let Some(defining) =
                    self.resolve(&inner, std::slice::from_ref(name), reexports + 1)
            {
                return Some(defining);
            }
        }
        // In a module that the path names, a macro defines the item.
        (reached != at).then_some(reached)
    }

    /// Follows the segments of `path` that name modules. Returns the last module and the rest.
    fn enter_modules<'p>(&self, at: &[String], path: &'p [String]) -> (Segments, &'p [String]) {
        let mut reached = at.to_vec();
        for (index, name) in path.iter().enumerate() {
            let child = [&reached, std::slice::from_ref(name)].concat();
            match name.as_str() {
                "crate" => reached.clear(),
                "self" => {}
                "super" => drop(reached.pop()),
                _ if self.modules.contains_key(&child) => reached = child,
                _ => return (reached, &path[index..]),
            }
        }
        (reached, &[])
    }
}

/// The first folder of a file's path, or the file's module if it lies in no folder.
pub(crate) fn top_module(file: &str) -> &str {
    file.split(['/', '.']).next().unwrap()
}

/// The strongly connected components of a graph, each as one line.
fn cycles(edges: &BTreeSet<(&str, &str)>) -> BTreeSet<String> {
    let users: BTreeSet<&str> = edges.iter().map(|(user, _)| *user).collect();
    let reach: BTreeMap<_, _> = users
        .into_iter()
        .map(|user| (user, reachable(edges, user)))
        .collect();

    let mut found = BTreeSet::new();
    for (node, ahead) in &reach {
        let leads_back = |other: &&str| reach.get(other).is_some_and(|next| next.contains(node));
        let cycle: Vec<&str> = ahead.iter().copied().filter(leads_back).collect();
        if !cycle.is_empty() {
            found.insert(cycle.join(" <-> "));
        }
    }
    found
}

fn reachable<'a>(edges: &BTreeSet<(&'a str, &'a str)>, from: &'a str) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    let mut queue = vec![from];
    while let Some(node) = queue.pop() {
        let outgoing = edges.range((node, "")..).take_while(|edge| edge.0 == node);
        queue.extend(
            outgoing
                .map(|edge| edge.1)
                .filter(|next| seen.insert(*next)),
        );
    }
    seen
}

impl Module {
    fn import(&mut self, tree: &UseTree, mut path: Segments, is_reexport: bool) {
        match tree {
            UseTree::Path(nested) => {
                path.push(nested.ident.to_string());
                return self.import(&nested.tree, path, is_reexport);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.import(tree, path.clone(), is_reexport);
                }
                return;
            }
            UseTree::Glob(_) => self.globs.push(path.clone()),
            UseTree::Name(name) => {
                if name.ident != "self" {
                    path.push(name.ident.to_string());
                }
                self.imports
                    .insert(path.last().unwrap().clone(), path.clone());
            }
            UseTree::Rename(rename) => {
                path.push(rename.ident.to_string());
                self.imports.insert(rename.rename.to_string(), path.clone());
            }
        }
        if !is_reexport {
            self.paths.push(path);
        }
    }
}

impl<'ast> Visit<'ast> for Module {
    fn visit_item(&mut self, item: &'ast Item) {
        let (attributes, name) = attributes_and_name(item);
        if !attributes.iter().any(is_for_tests) {
            self.items.extend(name.map(ToString::to_string));
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, method: &'ast syn::ImplItemFn) {
        if !method.attrs.iter().any(is_for_tests) {
            visit::visit_impl_item_fn(self, method);
        }
    }

    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        self.children.push(module.clone());
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        let is_reexport = !matches!(item.vis, Visibility::Inherited);
        self.import(&item.tree, Vec::new(), is_reexport);
    }

    /// `pub(in path)` uses nothing of that module.
    fn visit_visibility(&mut self, _: &'ast Visibility) {}

    fn visit_path(&mut self, path: &'ast syn::Path) {
        if path.leading_colon.is_none() && path.segments.len() > 1 {
            let segments = path
                .segments
                .iter()
                .map(|segment| segment.ident.to_string());
            self.paths.push(segments.collect());
        }
        visit::visit_path(self, path);
    }

    /// The arguments of a macro have no fixed grammar, so everything that looks like a path counts.
    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        let text = call.tokens.to_string().replace(" :: ", "::");
        let words = text.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':'));
        for path in words.filter(|word| word.contains("::")) {
            self.paths
                .push(path.split("::").map(str::to_owned).collect());
        }
        visit::visit_macro(self, call);
    }
}

pub(crate) fn attributes_and_name(item: &Item) -> (&[Attribute], Option<&syn::Ident>) {
    match item {
        Item::Const(item) => (&item.attrs, Some(&item.ident)),
        Item::Enum(item) => (&item.attrs, Some(&item.ident)),
        Item::Fn(item) => (&item.attrs, Some(&item.sig.ident)),
        Item::Impl(item) => (&item.attrs, None),
        Item::Macro(item) => (&item.attrs, item.ident.as_ref()),
        Item::Mod(item) => (&item.attrs, None),
        Item::Static(item) => (&item.attrs, Some(&item.ident)),
        Item::Struct(item) => (&item.attrs, Some(&item.ident)),
        Item::Trait(item) => (&item.attrs, Some(&item.ident)),
        Item::Type(item) => (&item.attrs, Some(&item.ident)),
        Item::Use(item) => (&item.attrs, None),
        _ => (&[], None),
    }
}

pub(crate) fn is_for_tests(attribute: &Attribute) -> bool {
    let is_cfg = attribute.path().is_ident("cfg");
    is_cfg
        && attribute
            .meta
            .require_list()
            .is_ok_and(|list| list.tokens.to_string().contains("test"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles_of(files: &[(&str, &str)]) -> Vec<String> {
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in files {
            let file = folder.path().join(name);
            fs::create_dir_all(file.parent().expect("a folder")).expect("a folder");
            fs::write(file, text).expect("a file");
        }
        Crate::read(folder.path()).cycles()
    }

    #[test]
    fn a_cycle_through_super_and_a_reexport_is_found() {
        let files = [
            ("lib.rs", "mod folder; mod other;"),
            ("folder/mod.rs", "mod a; mod b; pub(crate) use a::A;"),
            ("folder/a.rs", "use super::b::B; pub(crate) struct A(B);"),
            (
                "folder/b.rs",
                "use crate::other; pub(crate) struct B; fn f() { other::g() }",
            ),
            ("other.rs", "use crate::folder::A; pub(crate) fn g() {}"),
        ];
        assert_eq!(
            cycles_of(&files),
            [
                "folder/a.rs <-> folder/b.rs <-> other.rs",
                "folder <-> other"
            ]
        );
    }

    #[test]
    fn a_cycle_through_a_macro_and_a_glob_is_found() {
        let files = [
            ("lib.rs", "mod a; mod b; pub use b::*;"),
            ("a.rs", "pub fn f() { assert!(crate::g()) }"),
            ("b.rs", "pub fn g() { crate::a::f() }"),
        ];
        assert_eq!(cycles_of(&files), ["a.rs <-> b.rs", "a <-> b"]);
    }

    #[test]
    fn a_cycle_of_folders_is_found_although_their_files_have_none() {
        let files = [
            ("lib.rs", "mod folder; mod other;"),
            ("folder/mod.rs", "pub mod high; pub mod low;"),
            ("folder/high.rs", "use crate::other::Other;"),
            ("folder/low.rs", "pub struct Low;"),
            ("other.rs", "pub struct Other(crate::folder::low::Low);"),
        ];
        assert_eq!(cycles_of(&files), ["folder <-> other"]);
    }

    #[test]
    fn a_folder_with_a_public_face_is_no_cycle() {
        let files = [
            ("lib.rs", "mod folder; mod other;"),
            (
                "folder/mod.rs",
                "mod a; mod b; pub(crate) use a::A; pub(crate) use b::B;",
            ),
            (
                "folder/a.rs",
                "pub(crate) struct A; #[cfg(test)] mod tests { use super::super::b::B; }",
            ),
            ("folder/b.rs", "use super::A; pub(crate) struct B(A);"),
            ("other.rs", "use crate::folder::{A, B};"),
        ];
        assert!(cycles_of(&files).is_empty());
    }
}
