//! Finds the statics of the crate that can change. Each call gets a fresh instance of the
//! component, so such a change would be lost. The statics of dependencies are left alone.

use std::collections::BTreeSet;
use std::{env, fs};

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens as _;
use syn::parse::{ParseStream, Parser as _};
use syn::visit::{self, Visit};
use syn::{
    Attribute, Error, Ident, ImplItemFn, Item, ItemFn, ItemImpl, ItemMacro, ItemStatic, Macro,
    StaticMutability, Token, Type, Visibility,
};

use crate::crate_source::{SourceItem, is_for_tests, package_folder};
use crate::types::is_shared_mutable;

/// Returns an error at the name of the `class` for each such static without `#[oprc::transient]`.
pub(super) fn check(class: &Ident, items: &[SourceItem]) -> Vec<Error> {
    // The SDK has classes in its own tests, but its statics are those of a dependency.
    let is_sdk = env::var("CARGO_PKG_NAME").is_ok_and(|name| name == "oprc-sdk");
    if is_sdk || reuses_instances() {
        return Vec::new();
    }

    let mutable_types = mutable_types(items);
    let mut errors = Vec::new();
    for SourceItem { file, item } in items {
        let mut statics = Statics {
            mutable_types: &mutable_types,
            found: Vec::new(),
        };
        statics.visit_item(item);
        errors.extend(statics.found.iter().map(|name| {
            let message = format!(
                "the static `{name}` in {file} can change, but it is not stored: each call begins \
                 with its initial value; keep the value in a field of an object, or mark the \
                 static with #[oprc::transient] if it only has to last for one call"
            );
            Error::new_spanned(class, message)
        }));
    }
    errors
}

/// A reused instance keeps its statics, so a class that asks for reuse can have a cache there.
fn reuses_instances() -> bool {
    let manifest = fs::read_to_string(package_folder().join("oprc.toml")).unwrap_or_default();
    let mut lines = manifest.lines().map(|it| it.replace([' ', '"', '\''], ""));
    lines.any(|line| line.starts_with("instances=reused"))
}

/// The names of the crate's own types that contain a lock, a cell or an atomic number.
fn mutable_types(items: &[SourceItem]) -> BTreeSet<String> {
    let declared = items.iter().filter_map(|source| match &source.item {
        Item::Struct(it) => Some((&it.ident, it.fields.to_token_stream())),
        Item::Type(it) => Some((&it.ident, it.ty.to_token_stream())),
        _ => None,
    });
    let declared = Vec::from_iter(declared);

    let mut names = BTreeSet::new();
    while let Some((name, _)) = declared.iter().find(|(name, content)| {
        !names.contains(&name.to_string()) && can_change(content.clone(), &names)
    }) {
        names.insert(name.to_string());
    }
    names
}

fn can_change(ty: TokenStream, mutable_types: &BTreeSet<String>) -> bool {
    let tokens = Vec::from_iter(ty);
    tokens.iter().enumerate().any(|(index, token)| match token {
        TokenTree::Group(group) => can_change(group.stream(), mutable_types),
        TokenTree::Ident(ident) => {
            let name = ident.to_string();
            // Without a type argument, `Cell` is a type of the project, as in a board game.
            let is_generic = tokens
                .get(index + 1)
                .is_some_and(|it| it.to_string() == "<");
            let is_cell = is_generic && matches!(name.as_str(), "Cell" | "RefCell" | "UnsafeCell");
            is_cell || is_shared_mutable(&name) || mutable_types.contains(&name)
        }
        _ => false,
    })
}

struct Statics<'a> {
    mutable_types: &'a BTreeSet<String>,
    found: Vec<String>,
}

impl Statics<'_> {
    fn add(&mut self, attributes: &[Attribute], name: &Ident, ty: &Type, is_mut: bool) {
        let mut paths = attributes.iter().filter_map(|it| it.path().segments.last());
        let is_exempt = paths.any(|it| it.ident == "transient") || is_for_tests(attributes);
        if !is_exempt && (is_mut || can_change(ty.to_token_stream(), self.mutable_types)) {
            self.found.push(name.to_string());
        }
    }

    /// Reads the declarations in `thread_local!` or `lazy_static!`.
    fn add_declared(&mut self, input: ParseStream<'_>) -> syn::Result<()> {
        while !input.is_empty() {
            let attributes = input.call(Attribute::parse_outer)?;
            input.parse::<Visibility>()?;
            input.parse::<Token![static]>()?;
            input.parse::<Option<Token![ref]>>()?;
            let name = input.parse()?;
            input.parse::<Token![:]>()?;
            self.add(&attributes, &name, &input.parse()?, false);
            while !input.is_empty() && input.parse::<Option<Token![;]>>()?.is_none() {
                input.parse::<TokenTree>()?;
            }
        }
        Ok(())
    }
}

impl Visit<'_> for Statics<'_> {
    fn visit_item_static(&mut self, item: &ItemStatic) {
        let is_mut = matches!(item.mutability, StaticMutability::Mut(_));
        self.add(&item.attrs, &item.ident, &item.ty, is_mut);
    }

    fn visit_macro(&mut self, call: &Macro) {
        let name = call.path.segments.last().map(|it| it.ident.to_string());
        if matches!(name.as_deref(), Some("thread_local" | "lazy_static")) {
            let parser = |input: ParseStream<'_>| self.add_declared(input);
            let _ = parser.parse2(call.tokens.clone()); // the compiler reports a syntax error
        }
    }

    fn visit_item_macro(&mut self, item: &ItemMacro) {
        if !is_for_tests(&item.attrs) {
            visit::visit_item_macro(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &ItemFn) {
        if !is_for_tests(&item.attrs) {
            visit::visit_item_fn(self, item);
        }
    }

    fn visit_item_impl(&mut self, item: &ItemImpl) {
        if !is_for_tests(&item.attrs) {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &ImplItemFn) {
        if !is_for_tests(&item.attrs) {
            visit::visit_impl_item_fn(self, item);
        }
    }
}
