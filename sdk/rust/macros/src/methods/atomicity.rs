//! Finds the methods that would run an atomic method in their own turn, which is not atomic.

use syn::visit::{self, Visit};
use syn::{Error, Expr, ExprMethodCall, Ident, ImplItem, ImplItemFn, ItemImpl, Visibility};

/// Returns an error for each `self.transfer(..)` in a method that lacks the mark of `transfer`.
pub(super) fn check(item: &ItemImpl) -> Vec<Error> {
    let functions = item.items.iter().filter_map(|item| match item {
        ImplItem::Fn(function) => Some(function),
        _ => None,
    });
    let (atomic, others): (Vec<_>, Vec<_>) = functions.partition(|it| has_mark(it, "atomic"));
    let mut calls = AtomicCalls {
        atomic: atomic.iter().map(|function| &function.sig.ident).collect(),
        errors: Vec::new(),
    };
    for function in others {
        if matches!(function.vis, Visibility::Public(_)) || has_mark(function, "private") {
            calls.visit_block(&function.block);
        }
    }
    calls.errors
}

fn has_mark(function: &ImplItemFn, mark: &str) -> bool {
    function.attrs.iter().any(|it| it.path().is_ident(mark))
}

struct AtomicCalls<'a> {
    atomic: Vec<&'a Ident>,
    errors: Vec<Error>,
}

impl Visit<'_> for AtomicCalls<'_> {
    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        let is_own = matches!(&*call.receiver, Expr::Path(it) if it.path.is_ident("self"));
        if is_own && self.atomic.contains(&&call.method) {
            let message = format!(
                "`{}` would not be atomic here; add #[atomic] to the method that calls it",
                call.method
            );
            self.errors.push(Error::new_spanned(&call.method, message));
        }
        visit::visit_expr_method_call(self, call);
    }
}
