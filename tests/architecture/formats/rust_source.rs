//! The Rust source of the product without its tests, and what its attributes say.

use std::fs;

use oprc_tests::root;
use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, GenericArgument, Item, Lit, Meta, PathArguments, Token, Type};

use crate::imports::{Crate, attributes_and_name, is_for_tests};

/// The folders of the crates that store or send something.
const CRATES: [&str; 7] = [
    "crates/types",
    "crates/mesh",
    "odgm",
    "host/wasm",
    "host",
    "gateway",
    "cli",
];

pub(super) struct SourceFile {
    /// From the root of the repository.
    pub(super) path: String,
    pub(super) syntax: syn::File,
}

impl SourceFile {
    pub(super) fn parse(path: &str, text: &str) -> Self {
        let mut syntax = syn::parse_file(text).unwrap_or_else(|error| panic!("{path}: {error}"));
        syntax.items = product_items(syntax.items);
        Self {
            path: path.to_owned(),
            syntax,
        }
    }

    /// The last word of its crate's folder, such as `types`.
    pub(super) fn crate_name(&self) -> &str {
        let (folder, _) = self.path.split_once("/src/").unwrap();
        folder.rsplit('/').next().unwrap()
    }
}

pub(super) fn product_files() -> Vec<SourceFile> {
    let mut files = Vec::new();
    for folder in CRATES {
        for file in Crate::read(&root().join(folder).join("src")).files() {
            let path = format!("{folder}/src/{file}");
            let text = fs::read_to_string(root().join(&path)).unwrap();
            files.push(SourceFile::parse(&path, &text));
        }
    }
    files
}

/// Drops the items for tests, and replaces each inline module by its items.
fn product_items(items: Vec<Item>) -> Vec<Item> {
    let mut kept = Vec::new();
    for item in items {
        if attributes_and_name(&item).0.iter().any(is_for_tests) {
            continue;
        }
        match item {
            Item::Mod(module) => kept.extend(product_items(module.content.unwrap_or_default().1)),
            other => kept.push(other),
        }
    }
    kept
}

/// The source of a type or expression, without spaces outside a lone literal.
pub(super) fn text_of(syntax: &impl ToTokens) -> String {
    let tokens = syntax.to_token_stream();
    if syn::parse2::<Lit>(tokens.clone()).is_ok() {
        return tokens.to_string();
    }
    tokens.to_string().replace(' ', "")
}

/// The arguments of all attributes `#[name(...)]`. Each is the last word of its path, and the text
/// after `=` if it has one.
pub(super) fn arguments(attributes: &[Attribute], name: &str) -> Vec<(String, Option<String>)> {
    let named = attributes.iter().filter(|it| it.path().is_ident(name));
    let lists = named.map(|it| it.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated));
    let argument = |meta: Meta| {
        let word = meta.path().segments.last().unwrap().ident.to_string();
        (word, value_of(&meta))
    };
    lists.flat_map(Result::unwrap).map(argument).collect()
}

/// Whether an attribute `#[name(...)]` has this argument.
pub(super) fn has(attributes: &[Attribute], name: &str, argument: &str) -> bool {
    arguments(attributes, name)
        .iter()
        .any(|it| it.0 == argument)
}

fn value_of(meta: &Meta) -> Option<String> {
    let value = &meta.require_name_value().ok()?.value;
    if let Expr::Lit(literal) = value
        && let Lit::Str(text) = &literal.lit
    {
        return Some(text.value());
    }
    Some(text_of(value))
}

/// The features that the comments of a member and of its type name, as in `Feature::WordSearch`.
pub(super) fn named_features(own: &[Attribute], of_type: &[Attribute]) -> Vec<String> {
    let comments = own.iter().chain(of_type);
    let comments = comments.filter(|it| it.path().is_ident("doc"));
    let mut names = Vec::new();
    for comment in comments.filter_map(|it| value_of(&it.meta)) {
        for rest in comment.split("Feature::").skip(1) {
            names.push(
                rest.chars()
                    .take_while(char::is_ascii_alphanumeric)
                    .collect(),
            );
        }
    }
    names
}

/// The name of a type without its module, and its last type argument: `Vec` and `T` for `Vec<T>`.
pub(super) fn split_type(ty: &Type) -> (String, Option<&Type>) {
    let Type::Path(path) = ty else {
        return (text_of(ty), None);
    };
    let segment = path.path.segments.last().unwrap();
    let inner = match &segment.arguments {
        PathArguments::AngleBracketed(list) => match list.args.last() {
            Some(GenericArgument::Type(inner)) => Some(inner),
            _ => None,
        },
        _ => None,
    };
    (segment.ident.to_string(), inner)
}
