//! Finds the fields of a class that the crate gives an expiry. The host does not tell a method
//! whether a field has an expiry, so the SDK treats these fields as if they always had one.

use std::collections::BTreeSet;

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::ToTokens as _;
use syn::ext::IdentExt as _;
use syn::{Item, Type};

use crate::crate_source::SourceItem;

/// Returns each `NAME` of a `Class::FIELDS.NAME.expire` or `.keep_expiry` in the crate. The class
/// can also be `Self`.
pub(crate) fn fields_of(class: &Ident, items: &[SourceItem]) -> BTreeSet<String> {
    let mut fields = BTreeSet::new();
    for SourceItem { item, .. } in items {
        let is_own_impl = matches!(item, Item::Impl(block) if is_named(&block.self_ty, class));
        let is_class = |name: &Ident| name == class || (is_own_impl && name == "Self");
        collect(item.to_token_stream(), &is_class, &mut fields);
    }
    fields
}

fn is_named(ty: &Type, name: &Ident) -> bool {
    matches!(ty, Type::Path(ty) if ty.path.segments.last().is_some_and(|it| it.ident == *name))
}

/// It reads tokens, and not expressions, to see the arguments of macros too.
fn collect(code: TokenStream, is_class: &dyn Fn(&Ident) -> bool, fields: &mut BTreeSet<String>) {
    let mut names = Vec::new();
    for token in code {
        match token {
            TokenTree::Group(group) => collect(group.stream(), is_class, fields),
            TokenTree::Ident(name) => names.push(name),
            TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
        if let [.., class, constant, field, method] = names.as_slice()
            && (method == "expire" || method == "keep_expiry")
            && constant == "FIELDS"
            && is_class(class)
        {
            fields.insert(field.unraw().to_string());
        }
    }
}
