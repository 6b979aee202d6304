//! The items of the crate that is being compiled.
//!
//! A macro gets only its own item, so the checks of statics and helpers read the crate's files.
//! The compiler reads the same files, so a change of one of them runs the macros again. A file that
//! cannot be read or parsed is left out, because the compiler reports it.

use std::path::{Path, PathBuf};
use std::{env, fs};

use syn::{Attribute, Expr, ExprLit, Item, ItemMod, Lit};

/// An item of a module, with the path of its file in the package.
pub(crate) struct SourceItem {
    pub(crate) file: String,
    pub(crate) item: Item,
}

/// The folder with the `Cargo.toml` of the crate.
pub(crate) fn package_folder() -> PathBuf {
    env::var_os("CARGO_MANIFEST_DIR").map_or_else(PathBuf::new, PathBuf::from)
}

/// Returns the items of all modules, without those that only tests have.
pub(crate) fn read() -> Vec<SourceItem> {
    let caller = proc_macro::Span::call_site().local_file();
    let Some(caller) = caller.and_then(|file| std::path::absolute(file).ok()) else {
        return Vec::new();
    };
    let sources = package_folder().join("src");
    let library = sources.join("lib.rs");
    let is_in_library = caller.starts_with(&sources) && library.exists();
    let root = if is_in_library { library } else { caller };

    let mut items = Vec::new();
    read_file(&root, &root.with_file_name(""), 0, &mut items);
    items
}

/// Ends a cycle of `#[path]` attributes, which the compiler reports.
const DEPTH_MAX: usize = 32;

/// `folder` has the files of the modules that `file` declares.
fn read_file(file: &Path, folder: &Path, depth: usize, items: &mut Vec<SourceItem>) {
    let text = fs::read_to_string(file).ok().filter(|_| depth < DEPTH_MAX);
    if let Some(parsed) = text.and_then(|text| syn::parse_file(&text).ok())
        && !is_for_tests(&parsed.attrs)
    {
        add_items(parsed.items, file, folder, depth, items);
    }
}

fn add_items(new: Vec<Item>, file: &Path, folder: &Path, depth: usize, all: &mut Vec<SourceItem>) {
    for item in new {
        let Item::Mod(module) = item else {
            let shown = file.strip_prefix(package_folder()).ok();
            let shown = shown.or(file.file_name().map(Path::new)).unwrap_or(file);
            let file = shown.display().to_string();
            all.push(SourceItem { file, item });
            continue;
        };
        if is_for_tests(&module.attrs) {
            continue;
        }

        let inner = folder.join(module.ident.to_string());
        if let Some(path) = explicit_path(&module) {
            let path = file.with_file_name(path);
            read_file(&path, &path.with_file_name(""), depth + 1, all);
        } else if let Some((_, content)) = module.content {
            add_items(content, file, &inner, depth, all);
        } else {
            for path in [inner.with_extension("rs"), inner.join("mod.rs")] {
                read_file(&path, &inner, depth + 1, all);
            }
        }
    }
}

fn explicit_path(module: &ItemMod) -> Option<String> {
    let attribute = module.attrs.iter().find(|it| it.path().is_ident("path"))?;
    match &attribute.meta.require_name_value().ok()?.value {
        Expr::Lit(ExprLit {
            lit: Lit::Str(path),
            ..
        }) if module.content.is_none() => Some(path.value()),
        _ => None,
    }
}

/// The beginnings of conditions that never hold in a component.
const NATIVE: [&str; 3] = [
    "all(test,",
    "not(target_arch=\"wasm32\")",
    "not(target_family=\"wasm\")",
];

/// Whether an attribute such as `#[cfg(test)]` keeps its item out of the component.
pub(crate) fn is_for_tests(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let list = attribute.meta.require_list().ok();
        let condition = list.filter(|it| it.path.is_ident("cfg"));
        let condition = condition.map(|it| it.tokens.to_string().replace(' ', ""));
        attribute.path().is_ident("test")
            || condition
                .is_some_and(|it| it == "test" || NATIVE.iter().any(|one| it.starts_with(one)))
    })
}
