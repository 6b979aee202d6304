//! Finds the calls of `async` helpers whose futures are dropped, so that their work never runs.

use syn::visit::{self, Visit};
use syn::{Error, Expr, Ident, ImplItem, Item, ItemImpl, Pat, Stmt};

use crate::crate_source::SourceItem;

/// Returns an error for each statement such as `self.save();` in `item`, if `save` is `async`.
pub(super) fn check(item: &ItemImpl, items: &[SourceItem]) -> Vec<Error> {
    let methods = item.items.iter().filter_map(|item| match item {
        ImplItem::Fn(function) => Some(&function.sig),
        _ => None,
    });
    let functions = items.iter().filter_map(|source| match &source.item {
        Item::Fn(function) => Some(&function.sig),
        _ => None,
    });
    let (asynchronous, others): (Vec<_>, Vec<_>) = methods
        .chain(functions)
        .partition(|it| it.asyncness.is_some());

    // A name that another function has too is left to the compiler's warning.
    let names = asynchronous.iter().map(|it| &it.ident);
    let names = names.filter(|name| others.iter().all(|it| it.ident != **name));
    let mut dropped = DroppedFutures {
        asynchronous: names.collect(),
        errors: Vec::new(),
    };
    dropped.visit_item_impl(item);
    dropped.errors
}

struct DroppedFutures<'a> {
    asynchronous: Vec<&'a Ident>,
    errors: Vec<Error>,
}

impl Visit<'_> for DroppedFutures<'_> {
    fn visit_stmt(&mut self, statement: &Stmt) {
        let dropped = match statement {
            Stmt::Expr(value, Some(_)) => Some(value),
            Stmt::Local(local) if matches!(local.pat, Pat::Wild(_)) => {
                local.init.as_ref().map(|it| &*it.expr)
            }
            _ => None,
        };
        if let Some(name) = dropped.and_then(own_callee)
            && self.asynchronous.contains(&name)
        {
            let message = format!(
                "`{name}` is async and nothing awaits it, so it would never run; remove its \
                 `async`, because calls and HTTP requests wait by themselves"
            );
            self.errors.push(Error::new_spanned(name, message));
        }
        visit::visit_stmt(self, statement);
    }
}

/// The name in `self.save()`, `Self::save()` or `save()`.
fn own_callee(value: &Expr) -> Option<&Ident> {
    match value {
        Expr::MethodCall(call) => {
            let is_own = matches!(&*call.receiver, Expr::Path(it) if it.path.is_ident("self"));
            is_own.then_some(&call.method)
        }
        Expr::Call(call) => {
            let Expr::Path(callee) = &*call.func else {
                return None;
            };
            let mut names = callee.path.segments.iter().map(|it| &it.ident).rev();
            let name = names.next()?;
            names.all(|it| it == "Self").then_some(name)
        }
        _ => None,
    }
}
