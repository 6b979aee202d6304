//! Finds the fields that `impl Default` sets to a literal, and those that it computes. At run time,
//! a constant cannot be told from a value that depends on the time.

use proc_macro2::Ident;
use syn::ext::IdentExt as _;
use syn::punctuated::Punctuated;
use syn::{Expr, ImplItem, Item, Member, Stmt, Token, Type};

use crate::crate_source::SourceItem;

/// The functions and methods whose result depends only on their arguments.
const CONVERSIONS: [&str; 5] = ["Some", "from", "into", "to_owned", "to_string"];

/// Returns the names of the literal fields of `class`, and of the computed fields. A field with its
/// type's own `new()` or `default()` is in neither list.
pub(crate) fn fields_of(class: &Ident, items: &[SourceItem]) -> (Vec<String>, Vec<String>) {
    let mut defaults = items.iter().filter_map(|it| default_of(class, &it.item));
    // Two modules can have a struct with this name.
    let (Some(Expr::Struct(value)), None) = (defaults.next(), defaults.next()) else {
        return Default::default();
    };
    let (mut literals, mut computed) = (Vec::new(), Vec::new());
    for field in &value.fields {
        let Member::Named(name) = &field.member else {
            continue;
        };
        if is_literal(&field.expr) {
            literals.push(name.unraw().to_string());
        } else if !is_constructor(&field.expr) {
            computed.push(name.unraw().to_string());
        }
    }
    (literals, computed)
}

fn is_constructor(value: &Expr) -> bool {
    let Expr::Call(call) = value else {
        return false;
    };
    call.args.is_empty() && is_named(&call.func, &["new", "default"])
}

fn is_named(function: &Expr, names: &[&str]) -> bool {
    let Expr::Path(function) = function else {
        return false;
    };
    let last = function.path.segments.last();
    last.is_some_and(|last| names.iter().any(|name| last.ident == name))
}

/// Returns the last expression of `default`, if `item` implements `Default` for `class`.
fn default_of<'i>(class: &Ident, item: &'i Item) -> Option<&'i Expr> {
    let Item::Impl(block) = item else {
        return None;
    };
    let is_default = block.trait_.as_ref()?.1.segments.last()?.ident == "Default";
    let is_class = matches!(&*block.self_ty, Type::Path(ty) if ty.path.is_ident(class));
    match block.items.first()? {
        ImplItem::Fn(function) if is_default && is_class => match function.block.stmts.last()? {
            Stmt::Expr(value, None) => Some(value),
            _ => None,
        },
        _ => None,
    }
}

fn is_literal(value: &Expr) -> bool {
    let is_conversion = |name: &Ident| CONVERSIONS.iter().any(|it| name == it);
    match value {
        Expr::Lit(_) => true,
        // A constant or an enum variant, and no variable.
        Expr::Path(path) => (path.path.segments.last())
            .is_some_and(|it| it.ident.to_string().starts_with(char::is_uppercase)),
        Expr::Unary(unary) => is_literal(&unary.expr),
        Expr::Paren(inner) => is_literal(&inner.expr),
        Expr::Binary(binary) => is_literal(&binary.left) && is_literal(&binary.right),
        Expr::Array(array) => array.elems.iter().all(is_literal),
        Expr::Tuple(tuple) => tuple.elems.iter().all(is_literal),
        Expr::MethodCall(call) => is_conversion(&call.method) && is_literal(&call.receiver),
        Expr::Call(call) => is_named(&call.func, &CONVERSIONS) && call.args.iter().all(is_literal),
        Expr::Macro(call) if call.mac.path.is_ident("vec") => (call.mac)
            .parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated)
            .is_ok_and(|elements| elements.iter().all(is_literal)),
        _ => false,
    }
}
