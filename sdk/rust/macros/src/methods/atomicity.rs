//! Finds the methods that would run an atomic method in their own turn, which is not atomic.

use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{
    Block, Error, Expr, ExprCall, ExprMethodCall, FnArg, Ident, ImplItem, ImplItemFn, Item,
    ItemImpl, Local, Macro, Pat, Signature, Token, Type, Visibility,
};

use super::parse::gets_replies;
use crate::crate_source::SourceItem;

/// Returns an error for each `self.transfer(..)` in a method that lacks the mark of `transfer`, and
/// for each call of a helper that leads to such a call. `items` are those of the crate.
pub(super) fn check(class: &Ident, item: &ItemImpl, items: &[SourceItem]) -> Vec<Error> {
    let (atomic, others): (Vec<_>, Vec<_>) = functions(item).partition(|it| has_mark(it, "atomic"));
    let (methods, helpers): (Vec<_>, Vec<_>) = others.into_iter().partition(|it| {
        matches!(it.vis, Visibility::Public(_)) || has_mark(it, "private") || gets_replies(it)
    });
    if atomic.is_empty() {
        return Vec::new();
    }

    let helpers = helpers.iter().map(|it| (&it.sig, &it.block));
    let helpers = helpers.chain(other_helpers(class, items));
    let mut helpers =
        Vec::from_iter(helpers.map(|(sig, block)| (&sig.ident, calls_in(class, sig, block))));
    // Each function that reaches an atomic method, with that method.
    let mut reaching = Vec::from_iter(atomic.iter().map(|it| (&it.sig.ident, &it.sig.ident)));
    let reached_by = |reaching: &[(&Ident, &Ident)], call: &Ident| {
        reaching.iter().position(|(name, _)| *name == call)
    };
    while let Some((index, found)) = helpers.iter().enumerate().find_map(|(index, (_, calls))| {
        Some((
            index,
            calls.iter().find_map(|it| reached_by(&reaching, it))?,
        ))
    }) {
        reaching.push((helpers.swap_remove(index).0, reaching[found].1));
    }

    let calls = methods
        .iter()
        .flat_map(|it| calls_in(class, &it.sig, &it.block));
    let errors = calls.filter_map(|call| {
        let (_, target) = reaching[reached_by(&reaching, &call)?];
        let what = if *target == call {
            format!("`{target}`")
        } else {
            format!("`{target}`, which `{call}` reaches,")
        };
        let message =
            format!("{what} would not be atomic here; add #[atomic] to the method that calls it");
        Some(Error::new_spanned(call, message))
    });
    errors.collect()
}

fn functions(item: &ItemImpl) -> impl Iterator<Item = &ImplItemFn> {
    item.items.iter().filter_map(|item| match item {
        ImplItem::Fn(function) => Some(function),
        _ => None,
    })
}

fn has_mark(function: &ImplItemFn, mark: &str) -> bool {
    function.attrs.iter().any(|it| it.path().is_ident(mark))
}

/// The free functions of the crate, and the functions in the other `impl`s of the class.
fn other_helpers<'a>(class: &Ident, items: &'a [SourceItem]) -> Vec<(&'a Signature, &'a Block)> {
    let mut helpers = Vec::new();
    for source in items {
        match &source.item {
            Item::Fn(function) => helpers.push((&function.sig, &*function.block)),
            Item::Impl(item) if is_class(class, &item.self_ty) => {
                let mut paths = item.attrs.iter().filter_map(|it| it.path().segments.last());
                if !paths.any(|it| it.ident == "methods") {
                    helpers.extend(functions(item).map(|it| (&it.sig, &it.block)));
                }
            }
            _ => {}
        }
    }
    helpers
}

fn is_class(class: &Ident, ty: &Type) -> bool {
    match ty {
        Type::Reference(reference) => is_class(class, &reference.elem),
        Type::Path(path) => {
            let last = path.path.segments.last();
            last.is_some_and(|it| it.ident == *class || it.ident == "Self")
        }
        _ => false,
    }
}

/// The names of the functions that a function calls on its object, or passes its object to.
fn calls_in(class: &Ident, signature: &Signature, block: &Block) -> Vec<Ident> {
    let mut calls = Calls::default();
    for input in &signature.inputs {
        match input {
            FnArg::Receiver(_) => calls.objects.push("self".to_owned()),
            FnArg::Typed(typed) if is_class(class, &typed.ty) => calls.add_object(&typed.pat),
            FnArg::Typed(_) => {}
        }
    }
    calls.visit_block(block);
    calls.names
}

#[derive(Default)]
struct Calls {
    /// The variables that hold the object.
    objects: Vec<String>,
    names: Vec<Ident>,
}

impl Calls {
    fn add_object(&mut self, pattern: &Pat) {
        match pattern {
            Pat::Ident(variable) => self.objects.push(variable.ident.to_string()),
            Pat::Type(typed) => self.add_object(&typed.pat),
            _ => {}
        }
    }

    fn is_object(&self, value: &Expr) -> bool {
        match value {
            Expr::Path(path) => self.objects.iter().any(|it| path.path.is_ident(it)),
            Expr::Paren(inner) => self.is_object(&inner.expr),
            Expr::Reference(inner) => self.is_object(&inner.expr),
            Expr::Unary(inner) => self.is_object(&inner.expr),
            _ => false,
        }
    }
}

impl Visit<'_> for Calls {
    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        if self.is_object(&call.receiver) {
            self.names.push(call.method.clone());
        }
        // A workflow gets its object in `flow.step("name", |this| ..)`.
        let outer = self.objects.len();
        if let (true, Some(Expr::Closure(body))) = (call.method == "step", call.args.last()) {
            body.inputs.iter().for_each(|it| self.add_object(it));
        }
        visit::visit_expr_method_call(self, call);
        self.objects.truncate(outer);
    }

    fn visit_expr_call(&mut self, call: &ExprCall) {
        if let Expr::Path(callee) = &*call.func
            && call.args.iter().any(|it| self.is_object(it))
        {
            let name = callee.path.segments.last();
            self.names.extend(name.map(|it| it.ident.clone()));
        }
        visit::visit_expr_call(self, call);
    }

    fn visit_local(&mut self, local: &Local) {
        visit::visit_local(self, local);
        if local
            .init
            .as_ref()
            .is_some_and(|it| self.is_object(&it.expr))
        {
            self.add_object(&local.pat);
        }
    }

    /// Reads the arguments of macros such as `assert!` and `vec!`.
    fn visit_macro(&mut self, call: &Macro) {
        let arguments = call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated);
        for argument in arguments.iter().flatten() {
            self.visit_expr(argument);
        }
    }
}
