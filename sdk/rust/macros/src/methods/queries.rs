//! Lends the struct to the SDK for each expression that can query the class, so that the query sees
//! the method's changes. The SDK's module `state::own_writes` describes the loan.
//!
//! The search goes by names, so it can miss a query. The SDK checks such a query at run time.

use std::collections::BTreeSet;
use std::mem;

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens as _;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned as _;
use syn::visit_mut::{self, VisitMut};
use syn::{
    Expr, ExprClosure, ExprMethodCall, FnArg, Ident, ImplItem, Item, ItemImpl, Local, Macro, Pat,
    ReceiverKind, ReturnType, Signature, Token, TraitItem, Type, parse_quote, parse_quote_spanned,
};

use crate::crate_source::SourceItem;
use crate::row::Row;
use crate::types::{Borrow, find_name};

/// The functions of the trait `Class` whose proxies wait for a call.
const PROXIES: [&str; 6] = [
    "at",
    "try_at",
    "as_caller",
    "try_as_caller",
    "functions",
    "try_functions",
];

/// The functions of the trait `Class` that begin a query.
const QUERIES: [&str; 2] = ["query", "object"];

/// Rewrites the functions of `block`. `items` are those of the crate.
pub(super) fn lend_state(class: &Ident, block: &mut ItemImpl, items: &[SourceItem]) {
    let functions = functions_of(items);
    let readers = readers_of(class, items);
    let local = querying(&readers, &functions, Vec::new());
    // In a transaction, a class of another project can query this class too.
    let transactional = querying(&readers, &functions, interface_methods(items));

    for item in &mut block.items {
        if let ImplItem::Fn(function) = item
            && function.sig.constness.is_none()
        {
            let is_atomic = function.attrs.iter().any(|it| it.path().is_ident("atomic"));
            let receiver = function
                .sig
                .receiver()
                .filter(|it| matches!(it.kind, ReceiverKind::Reference(..)));
            let mut loans = Loans {
                class,
                readers: &readers,
                querying: if is_atomic { &transactional } else { &local },
                object: receiver.map(|it| Ident::from(it.self_token)),
                variables: Vec::new(),
                count: 0,
            };
            loans.visit_block_mut(&mut function.block);
        }
    }
}

/// Returns the names of the classes whose queries can read objects of `class`: that class, and each
/// class with a row that includes a row of `class`.
fn readers_of(class: &Ident, items: &[SourceItem]) -> BTreeSet<String> {
    let rows = Vec::from_iter(items.iter().filter_map(|source| match &source.item {
        Item::Struct(item) => Row::parse(item).ok(),
        _ => None,
    }));
    let class_of = |row: &Row| Some(row.class.segments.last()?.ident.to_string());
    let is_own_row = |name: &str| {
        let mut named = rows.iter().filter(|row| row.name == name);
        named.any(|row| class_of(row).is_some_and(|it| *class == it))
    };
    let includes_class =
        |row: &&Row| (row.included_types()).any(|ty| find_name(ty, is_own_row).is_some());
    let including = rows.iter().filter(includes_class).filter_map(class_of);
    including.chain([class.to_string()]).collect()
}

/// A function of the crate, or a method of an interface.
#[derive(Clone)]
struct Function {
    /// The type or interface; none for a free function.
    owner: Option<String>,
    name: String,
    /// It can get a mutable borrow of the struct, so the caller cannot lend the struct.
    borrows_mutably: bool,
    /// Its return type names a query that has not run yet.
    returns_query: bool,
    /// Each identifier of its body that precedes arguments, with the identifier before that.
    calls: BTreeSet<(String, String)>,
}

impl Function {
    fn new(owner: Option<String>, signature: &Signature, body: TokenStream) -> Self {
        let mut calls = BTreeSet::new();
        collect_calls(body, &mut calls);
        let borrows_mutably = signature.inputs.iter().any(|input| {
            let borrow = match input {
                FnArg::Receiver(receiver) => Borrow::of_receiver(receiver),
                FnArg::Typed(typed) => Borrow::of_type(&typed.ty),
            };
            borrow == Some(Borrow::Mutable)
        });
        let is_query = |name: &str| matches!(name, "Query" | "Groups" | "Object");
        let returns_query = matches!(&signature.output,
            ReturnType::Type(_, ty) if find_name(ty, is_query).is_some());
        Self {
            owner,
            name: signature.ident.to_string(),
            borrows_mutably,
            returns_query,
            calls,
        }
    }

    /// Whether `qualifier::name(..)` or `qualifier.name(..)` in the type `within` can mean this
    /// function. A qualifier in lower case is a module or a variable.
    fn is_named(&self, qualifier: &str, name: &str, within: Option<&str>) -> bool {
        let owner = self.owner.as_deref();
        self.name == name
            && match qualifier {
                "Self" => owner == within,
                _ if qualifier.starts_with(char::is_uppercase) => owner == Some(qualifier),
                _ => true,
            }
    }
}

/// It reads tokens, and not expressions, to see the arguments of macros too.
fn collect_calls(code: TokenStream, calls: &mut BTreeSet<(String, String)>) {
    let (mut qualifier, mut name, mut is_path) = (String::new(), String::new(), false);
    for token in code {
        match token {
            TokenTree::Ident(ident) => {
                qualifier = mem::replace(&mut name, ident.to_string());
                if !mem::take(&mut is_path) {
                    qualifier.clear();
                }
            }
            TokenTree::Group(group) => {
                calls.insert((mem::take(&mut qualifier), mem::take(&mut name)));
                collect_calls(group.stream(), calls);
            }
            TokenTree::Punct(punct) => is_path = punct.as_char() == ':',
            TokenTree::Literal(_) => {}
        }
    }
}

fn functions_of(items: &[SourceItem]) -> Vec<Function> {
    let mut functions = Vec::new();
    for SourceItem { item, .. } in items {
        match item {
            Item::Fn(it) => {
                functions.push(Function::new(None, &it.sig, it.block.to_token_stream()))
            }
            Item::Impl(block) => {
                let Type::Path(ty) = &*block.self_ty else {
                    continue;
                };
                let owner = ty.path.segments.last().map(|it| it.ident.to_string());
                for item in &block.items {
                    if let ImplItem::Fn(it) = item {
                        let body = it.block.to_token_stream();
                        functions.push(Function::new(owner.clone(), &it.sig, body));
                    }
                }
            }
            _ => {}
        }
    }
    functions
}

fn interface_methods(items: &[SourceItem]) -> Vec<Function> {
    let mut methods = Vec::new();
    for SourceItem { item, .. } in items {
        let Item::Trait(interface) = item else {
            continue;
        };
        let mut marks = (interface.attrs.iter()).filter_map(|it| it.path().segments.last());
        if marks.any(|it| it.ident == "interface") {
            for item in &interface.items {
                if let TraitItem::Fn(method) = item {
                    let owner = Some(interface.ident.to_string());
                    methods.push(Function::new(owner, &method.sig, TokenStream::new()));
                }
            }
        }
    }
    methods
}

/// Adds to `found` the functions that query one of `classes`, and those that lead to a found
/// function.
fn querying(
    classes: &BTreeSet<String>,
    functions: &[Function],
    mut found: Vec<Function>,
) -> Vec<Function> {
    let mut rest = Vec::from_iter(functions);
    loop {
        let reaches_query = |function: &&Function| {
            let owner = function.owner.as_deref();
            function.calls.iter().any(|(qualifier, name)| {
                let class = owner.filter(|_| qualifier == "Self").unwrap_or(qualifier);
                (classes.contains(class) && QUERIES.contains(&name.as_str()))
                    || found.iter().any(|it| it.is_named(qualifier, name, owner))
            })
        };
        let Some(index) = rest.iter().position(reaches_query) else {
            return found;
        };
        found.push(rest.swap_remove(index).clone());
    }
}

/// What a chain of method calls begins with.
#[derive(Clone)]
enum Root {
    /// A query that can read the class, and has not run yet.
    Query,
    /// The result of a querying helper. It can be a query behind an alias, but also a collection.
    Helper,
    /// A proxy of the class or interface with this name.
    Proxy(String),
}

struct Loans<'a> {
    class: &'a Ident,
    /// See [`readers_of`].
    readers: &'a BTreeSet<String>,
    querying: &'a [Function],
    /// The variable that refers to the struct.
    object: Option<Ident>,
    /// The local variables in the order of their declarations.
    variables: Vec<(Ident, Option<Root>)>,
    /// The number of rewritten expressions.
    count: usize,
}

impl Loans<'_> {
    /// Returns the qualifier and the name of a called path. `Self` becomes the class.
    fn callee(&self, function: &Expr) -> Option<(String, String)> {
        let Expr::Path(function) = function else {
            return None;
        };
        let mut names = function.path.segments.iter().rev();
        let name = names.next()?.ident.to_string();
        let qualifier = match names.next() {
            Some(it) if it.ident == "Self" => self.class.to_string(),
            Some(it) => it.ident.to_string(),
            None => String::new(),
        };
        Some((qualifier, name))
    }

    fn root(&self, value: &Expr) -> Option<Root> {
        match value {
            Expr::Paren(inner) => self.root(&inner.expr),
            Expr::Path(path) => {
                let mut variables = self.variables.iter().rev();
                let (_, root) = variables.find(|(name, _)| path.path.is_ident(name))?;
                root.clone()
            }
            Expr::MethodCall(call) => (self.root(&call.receiver))
                .filter(|root| !matches!(root, Root::Proxy(_)) && !runs_query(root, call)),
            Expr::Call(call) => {
                let (qualifier, name) = self.callee(&call.func)?;
                if PROXIES.contains(&name.as_str()) {
                    return Some(Root::Proxy(qualifier));
                }
                if self.readers.contains(&qualifier) && QUERIES.contains(&name.as_str()) {
                    return Some(Root::Query);
                }
                let helper = self.helper(&qualifier, &name)?;
                Some(if helper.returns_query {
                    Root::Query
                } else {
                    Root::Helper
                })
            }
            _ => None,
        }
    }

    /// Returns a querying function with this name that can run while the struct is lent.
    fn helper(&self, qualifier: &str, name: &str) -> Option<&Function> {
        let is_type = qualifier.starts_with(char::is_uppercase);
        self.querying.iter().find(|it| {
            it.is_named(qualifier, name, None)
                && it.owner.is_some() == is_type
                && !it.borrows_mutably
        })
    }

    fn can_query(&self, value: &Expr) -> bool {
        match value {
            Expr::Call(call) => (self.callee(&call.func))
                .is_some_and(|(qualifier, name)| self.helper(&qualifier, &name).is_some()),
            Expr::MethodCall(call) => {
                let name = call.method.to_string();
                match self.root(&call.receiver) {
                    Some(Root::Proxy(owner)) => {
                        (self.querying.iter()).any(|it| it.is_named(&owner, &name, None))
                    }
                    Some(root) => runs_query(&root, call),
                    None => {
                        matches!((&*call.receiver, &self.object),
                            (Expr::Path(path), Some(object)) if path.path.is_ident(object))
                            && self.helper(&self.class.to_string(), &name).is_some()
                    }
                }
            }
            _ => false,
        }
    }
}

/// Whether the call has the form of a method that runs a `Query`, `Groups` or `Object`.
fn runs_query(root: &Root, call: &ExprMethodCall) -> bool {
    match (call.method.to_string().as_str(), call.args.first()) {
        ("all" | "count", None) | ("aggregate", Some(_)) => true,
        ("find", Some(limit)) => !matches!(limit, Expr::Closure(_)),
        // Collections have such methods too, and a needless loan can conflict with a borrow.
        ("first" | "exists" | "row", None) | ("get", Some(_)) => matches!(root, Root::Query),
        _ => false,
    }
}

fn variable_of(pattern: &Pat) -> Option<Ident> {
    match pattern {
        Pat::Ident(variable) => Some(variable.ident.clone()),
        Pat::Type(typed) => variable_of(&typed.pat),
        _ => None,
    }
}

impl VisitMut for Loans<'_> {
    fn visit_expr_mut(&mut self, value: &mut Expr) {
        match &self.object {
            Some(object) if self.can_query(value) => {
                // A conflict with another borrow is then reported at the query.
                let mut object = object.clone();
                object.set_span(object.span().located_at(value.span()));
                *value = parse_quote_spanned! {value.span()=>
                    ::oprc::__private::lend(&*#object).until(#value)
                };
                self.count += 1;
            }
            _ => visit_mut::visit_expr_mut(self, value),
        }
    }

    fn visit_local_mut(&mut self, local: &mut Local) {
        let root = local.init.as_ref().and_then(|it| self.root(&it.expr));
        visit_mut::visit_local_mut(self, local);
        let variable = variable_of(&local.pat);
        self.variables.extend(variable.map(|name| (name, root)));
    }

    /// A workflow gets its object in `flow.step("name", |this| ..)`.
    fn visit_expr_method_call_mut(&mut self, call: &mut ExprMethodCall) {
        if self.object.is_none()
            && call.method == "step"
            && let Some(Expr::Closure(step)) = call.args.last_mut()
        {
            self.object = step.inputs.first().and_then(variable_of);
            self.visit_expr_mut(&mut step.body);
            self.object = None;
        } else {
            visit_mut::visit_expr_method_call_mut(self, call);
        }
    }

    /// A `move` closure would take the reference to the struct away from the method.
    fn visit_expr_closure_mut(&mut self, closure: &mut ExprClosure) {
        if closure.capture.is_none() {
            visit_mut::visit_expr_closure_mut(self, closure);
        }
    }

    /// Rewrites the arguments of macros such as `assert!` and `format!`.
    fn visit_macro_mut(&mut self, call: &mut Macro) {
        let parser = Punctuated::<Expr, Token![,]>::parse_terminated;
        if let Ok(mut arguments) = call.parse_body_with(parser) {
            let before = self.count;
            arguments.iter_mut().for_each(|it| self.visit_expr_mut(it));
            if self.count > before {
                call.tokens = parse_quote!(#arguments);
            }
        }
    }

    /// A nested item has another `self`.
    fn visit_item_mut(&mut self, _: &mut Item) {}
}
