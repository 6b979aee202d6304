//! The structs and enums of the crate that have a schema, with their serde attributes.

use std::collections::BTreeSet;

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::ToTokens as _;
use syn::ext::IdentExt as _;
use syn::punctuated::Punctuated;
use syn::{
    Attribute, Expr, ExprLit, Field, Fields, Item, ItemImpl, Lit, Meta, Token, Type, Variant,
};

use crate::crate_source::SourceItem;

/// A struct or an enum.
pub(crate) struct DataType<'i> {
    pub(crate) file: &'i str,
    pub(crate) name: &'i Ident,
    pub(crate) attributes: &'i [Attribute],
    /// The members of a struct; none for an enum.
    pub(crate) fields: Option<&'i Fields>,
    pub(crate) variants: Vec<&'i Variant>,
}

impl<'i> DataType<'i> {
    pub(crate) fn of(SourceItem { file, item }: &'i SourceItem) -> Option<Self> {
        let (name, attributes, fields, variants) = match item {
            Item::Struct(it) => (&it.ident, &it.attrs, Some(&it.fields), Vec::new()),
            Item::Enum(it) => (&it.ident, &it.attrs, None, it.variants.iter().collect()),
            _ => return None,
        };
        Some(Self {
            file,
            name,
            attributes,
            fields,
            variants,
        })
    }

    /// Returns the types that derive `JsonSchema`.
    pub(crate) fn with_schema(items: &'i [SourceItem]) -> impl Iterator<Item = Self> {
        let types = items.iter().filter_map(Self::of);
        types.filter(|it| derives(it.attributes, "JsonSchema"))
    }

    /// Returns the members of the struct, or those of all variants.
    pub(crate) fn members(&self) -> impl Iterator<Item = &'i Field> {
        let of_variants = self.variants.iter().map(|variant| &variant.fields);
        self.fields.into_iter().chain(of_variants).flatten()
    }

    /// Returns the variants that are stored without their name.
    pub(crate) fn untagged_variants(&self) -> Vec<&'i Variant> {
        let is_untagged = |attributes| Options::serde(attributes).has("untagged");
        let variants = self.variants.iter().copied();
        Vec::from_iter(variants.filter(|it| is_untagged(self.attributes) || is_untagged(&it.attrs)))
    }
}

/// Returns the types with a schema that `code` names, and the types inside those. Types are found
/// by their names alone.
pub(crate) fn reachable(code: TokenStream, items: &[SourceItem]) -> Vec<DataType<'_>> {
    let (mut names, mut found) = (BTreeSet::new(), Vec::new());
    let mut open = Vec::from_iter(code);
    while let Some(token) = open.pop() {
        let name = match token {
            TokenTree::Group(group) => {
                open.extend(group.stream());
                continue;
            }
            TokenTree::Ident(name) if names.insert(name.to_string()) => name,
            _ => continue,
        };
        for source in items {
            if let Item::Type(alias) = &source.item
                && alias.ident == name
            {
                open.extend(alias.ty.to_token_stream());
            }
            let named = DataType::of(source).filter(|it| *it.name == name);
            if let Some(ty) = named.filter(|it| derives(it.attributes, "JsonSchema")) {
                let stored = ty
                    .members()
                    .filter(|it| !Options::serde(&it.attrs).has("skip"));
                open.extend(stored.flat_map(|member| member.ty.to_token_stream()));
                found.push(ty);
            }
        }
    }
    found
}

/// The options in the attributes with one name, such as `default` and `rename = "id"`.
pub(crate) struct Options(Vec<Meta>);

impl Options {
    pub(crate) fn of(attributes: &[Attribute], name: &str) -> Self {
        let lists = attributes.iter().filter(|it| it.path().is_ident(name));
        let parser = Punctuated::<Meta, Token![,]>::parse_terminated;
        Self(
            lists
                .flat_map(|it| it.parse_args_with(parser))
                .flatten()
                .collect(),
        )
    }

    pub(crate) fn serde(attributes: &[Attribute]) -> Self {
        Self::of(attributes, "serde")
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        let mut last = self.0.iter().filter_map(|it| it.path().segments.last());
        last.any(|it| it.ident == name)
    }

    /// Returns the first of `names` that is an option.
    pub(crate) fn first_of<'n>(&self, names: &[&'n str]) -> Option<&'n str> {
        names.iter().copied().find(|name| self.has(name))
    }

    /// Returns the strings that are assigned to an option.
    pub(crate) fn values(&self, name: &str) -> Vec<String> {
        let options = self.0.iter().filter(|it| it.path().is_ident(name));
        let values = options.filter_map(|it| match &it.require_name_value().ok()?.value {
            Expr::Lit(ExprLit {
                lit: Lit::Str(text),
                ..
            }) => Some(text.value()),
            _ => None,
        });
        values.collect()
    }
}

pub(crate) fn derives(attributes: &[Attribute], name: &str) -> bool {
    Options::of(attributes, "derive").has(name)
}

/// Returns the `rename` of a type, member or variant, or else its name.
pub(crate) fn serde_name(name: &Ident, attributes: &[Attribute]) -> String {
    let renamed = Options::serde(attributes).values("rename").pop();
    renamed.unwrap_or_else(|| name.unraw().to_string())
}

/// Returns the name of a type without its module and its arguments.
pub(crate) fn name_of(ty: &Type) -> Option<&Ident> {
    match ty {
        Type::Group(group) => name_of(&group.elem),
        Type::Path(path) => path.path.segments.last().map(|it| &it.ident),
        _ => None,
    }
}

/// Returns the `impl` blocks of the types with this name.
pub(crate) fn impls_of<'i>(name: &Ident, items: &'i [SourceItem]) -> Vec<&'i ItemImpl> {
    let blocks = items.iter().filter_map(|it| match &it.item {
        Item::Impl(block) if name_of(&block.self_ty) == Some(name) => Some(block),
        _ => None,
    });
    blocks.collect()
}

pub(crate) fn implements(block: &ItemImpl, name: &str) -> bool {
    let last = block.trait_.as_ref().and_then(|it| it.0.segments.last());
    last.is_some_and(|it| it.ident == name)
}
