//! Finds out from the source whether an initial value or a default is a literal, or is computed. At
//! run time, a constant cannot be told from a value that depends on the time.

use proc_macro2::Ident;
use syn::punctuated::Punctuated;
use syn::{Block, Expr, ExprCall, ExprStruct, Field, ImplItem, Item, Lit, Member, Stmt, Token};
use syn::{Type, UnOp};

use crate::crate_source::SourceItem;
use crate::data_types::{DataType, derives, implements, impls_of, name_of, serde_name};
use crate::types::arguments_of;

/// The methods whose result depends only on their receiver.
const CONVERSIONS: [&str; 3] = ["into", "to_owned", "to_string"];
/// The types whose functions depend only on their arguments, with the JSON of their `default()`.
const PLAIN_TYPES: [(&str, Option<&str>); 5] = [
    (
        "u8 u16 u32 u64 u128 usize i8 i16 i32 i64 i128 isize f32 f64",
        Some("0"),
    ),
    ("bool", Some("false")),
    ("String", Some("\"\"")),
    ("Decimal BigDecimal", Some("\"0\"")),
    (
        "Option Vec VecDeque BTreeMap BTreeSet HashMap HashSet Bytes Duration Lazy Box Transient",
        None,
    ),
];
/// The functions and types that one value can lead through. It ends recursion.
const DEPTH_MAX: usize = 16;

/// Where a value comes from.
pub(crate) enum Origin {
    /// Only literals and constants. A plain scalar comes with its JSON.
    Literal(Option<String>),
    /// A `new()` or `default()` whose source is not in the crate.
    Unknown,
    Computed,
}

impl Origin {
    /// Returns the origin of a value with these parts.
    fn of_parts(parts: impl IntoIterator<Item = Self>) -> Self {
        parts
            .into_iter()
            .fold(Self::Literal(None), |all, part| match (all, part) {
                (Self::Computed, _) | (_, Self::Computed) => Self::Computed,
                (Self::Unknown, _) | (_, Self::Unknown) => Self::Unknown,
                _ => Self::Literal(None),
            })
    }
}

/// A place in the source of the crate.
#[derive(Clone, Copy)]
pub(crate) struct Source<'i> {
    items: &'i [SourceItem],
    /// The type that `Self` means here.
    own: Option<&'i Ident>,
    depth: usize,
}

impl<'i> Source<'i> {
    pub(crate) fn new(items: &'i [SourceItem]) -> Self {
        let (own, depth) = (None, 0);
        Self { items, own, depth }
    }

    /// Returns the origin of a member in the `Default` of the struct `owner`.
    pub(crate) fn of_member_default(self, owner: &Ident, member: &Field) -> Origin {
        match self.function(Some(owner), "default") {
            Some((inner, Some(value))) => inner.of_member(value, member),
            Some((_, None)) => Origin::Computed,
            None if self.derived(owner).is_some() => self.of_default(&member.ty),
            None => Origin::Unknown,
        }
    }

    /// Returns the origin of a member of the struct that `value` makes.
    pub(crate) fn of_member(self, value: &Expr, member: &Field) -> Origin {
        match value {
            Expr::Struct(value) => {
                let listed = value.fields.iter().find(|it| is_member(&it.member, member));
                match (listed, &value.rest) {
                    (Some(listed), _) => self.of_value(&listed.expr, Some(&member.ty)),
                    (None, Some(rest)) => self.of_member(rest, member),
                    (None, None) => Origin::Unknown,
                }
            }
            Expr::Call(call) => match self.callee(call) {
                Some((inner, Some(value))) => inner.of_member(value, member),
                _ => Origin::Computed,
            },
            _ => Origin::Computed,
        }
    }

    /// Returns the origin of a type's `default()`.
    pub(crate) fn of_default(self, ty: &Type) -> Origin {
        let wrapped = ["Lazy", "Box"]
            .iter()
            .find_map(|it| arguments_of(ty, it)?.pop());
        match (wrapped, ty) {
            (Some(inner), _) => self.of_default(inner),
            (_, Type::Array(array)) => Origin::of_parts([self.of_default(&array.elem)]),
            (_, Type::Tuple(all)) => {
                Origin::of_parts(all.elems.iter().map(|it| self.of_default(it)))
            }
            _ => name_of(ty).map_or(Origin::Unknown, |name| self.of_named_default(name)),
        }
    }

    fn of_named_default(self, name: &Ident) -> Origin {
        if let Some((inner, value)) = self.function(Some(name), "default") {
            return value.map_or(Origin::Computed, |it| inner.of_value(it, None));
        }
        let Some(ty) = self.derived(name) else {
            let json = plain_type(name);
            return json.map_or(Origin::Unknown, |it| {
                Origin::Literal(it.1.map(str::to_owned))
            });
        };
        let mut variants = ty.variants.iter();
        match variants.find(|it| it.attrs.iter().any(|it| it.path().is_ident("default"))) {
            Some(it) => Origin::Literal(Some(format!("{:?}", serde_name(&it.ident, &it.attrs)))),
            None => self.deeper(None).map_or(Origin::Computed, |inner| {
                Origin::of_parts(ty.members().map(|it| inner.of_default(&it.ty)))
            }),
        }
    }

    /// Returns the origin of an expression, whose type may be known.
    pub(crate) fn of_value(self, value: &Expr, ty: Option<&Type>) -> Origin {
        let of_all = |all: &Punctuated<Expr, Token![,]>| {
            Origin::of_parts(all.iter().map(|it| self.of_value(it, None)))
        };
        match value {
            Expr::Lit(literal) => Origin::Literal(json_of(&literal.lit)),
            Expr::Path(path) => self.of_path(&path.path),
            // A static that is dereferenced is computed at its first use.
            Expr::Unary(it) if !matches!(it.op, UnOp::Deref(_)) => {
                Origin::of_parts([self.of_value(&it.expr, None)])
            }
            Expr::Paren(inner) => self.of_value(&inner.expr, ty),
            Expr::Binary(it) => {
                Origin::of_parts([&it.left, &it.right].map(|it| self.of_value(it, None)))
            }
            Expr::Array(array) => of_all(&array.elems),
            Expr::Tuple(tuple) => of_all(&tuple.elems),
            Expr::Struct(value) => self.of_struct(value),
            Expr::MethodCall(call) if CONVERSIONS.iter().any(|it| call.method == it) => {
                self.of_value(&call.receiver, None)
            }
            Expr::Call(call) => self.of_call(call, ty),
            Expr::Macro(call) if call.mac.path.is_ident("vec") => (call.mac)
                .parse_body_with(Punctuated::parse_terminated)
                .map_or(Origin::Computed, |elements| of_all(&elements)),
            _ => Origin::Computed,
        }
    }

    /// A constant or an enum variant is a literal, and a variable is not.
    fn of_path(self, path: &syn::Path) -> Origin {
        let Some((owner, name)) = self.split(path).filter(|(_, name)| is_capitalized(name)) else {
            return Origin::Computed;
        };
        let types = self.items.iter().filter_map(DataType::of);
        let mut variants = types
            .filter(|it| Some(it.name) == owner.as_ref())
            .flat_map(|it| it.variants);
        let variant = variants.find(|it| it.ident == name);
        Origin::Literal(variant.map(|it| format!("{:?}", serde_name(&it.ident, &it.attrs))))
    }

    fn of_struct(self, value: &ExprStruct) -> Origin {
        let name = self.split(&value.path).map(|(_, name)| name);
        let mut types = self.items.iter().filter_map(DataType::of);
        let ty = types.find(|it| Some(it.name) == name.as_ref());
        let listed = value.fields.iter().map(|field| {
            let mut members = ty.iter().flat_map(DataType::members);
            let member = members.find(|it| is_member(&field.member, it));
            self.of_value(&field.expr, member.map(|it| &it.ty))
        });
        let own_type = name.as_ref().map(|name| syn::parse_quote!(#name));
        let rest = value
            .rest
            .iter()
            .map(|it| self.of_value(it, own_type.as_ref()));
        Origin::of_parts(listed.chain(rest))
    }

    fn of_call(self, call: &ExprCall, ty: Option<&Type>) -> Origin {
        let Some((owner, name)) = self.name_of_callee(call) else {
            return Origin::Computed;
        };
        if let Some((inner, value)) = self.callee(call) {
            return value.map_or(Origin::Computed, |it| inner.of_value(it, ty));
        }
        let is_generic = |it: &Ident| it == "Default" || it == "Lazy" || it == "Box";
        let is_plain = owner.as_ref().and_then(plain_type).is_some();
        let mut arguments = call.args.iter().map(|it| self.of_value(it, None));
        match owner {
            Some(owner) if name == "default" && is_generic(&owner) => {
                ty.map_or(Origin::Unknown, |ty| self.of_default(ty))
            }
            Some(owner) if call.args.is_empty() && (name == "default" || is_plain) => {
                self.of_named_default(&owner)
            }
            _ if name == "new" && call.args.is_empty() => Origin::Unknown,
            Some(owner) if owner == "String" && name == "from" => {
                arguments.next_back().unwrap_or(Origin::Computed)
            }
            _ if is_plain || is_capitalized(&name) || name == "from" => Origin::of_parts(arguments),
            _ => Origin::Computed,
        }
    }

    fn name_of_callee(self, call: &ExprCall) -> Option<(Option<Ident>, Ident)> {
        match &*call.func {
            Expr::Path(function) => self.split(&function.path),
            _ => None,
        }
    }

    /// Returns the last name of a path, and the type that precedes it.
    fn split(self, path: &syn::Path) -> Option<(Option<Ident>, Ident)> {
        let mut names = path.segments.iter().rev().map(|it| match self.own {
            Some(own) if it.ident == "Self" => own.clone(),
            _ => it.ident.clone(),
        });
        let name = names.next()?;
        Some((
            names
                .next()
                .filter(|it| is_capitalized(it) || plain_type(it).is_some()),
            name,
        ))
    }

    /// Like [`Self::function`], for the function of a call without arguments.
    fn callee(self, call: &ExprCall) -> Option<(Self, Option<&'i Expr>)> {
        let (owner, name) = self.name_of_callee(call).filter(|_| call.args.is_empty())?;
        self.function(owner.as_ref(), &name.to_string())
    }

    /// Finds a function of the crate. Returns its place, and its last expression unless that is
    /// unknown, as when two modules have a function with this name.
    fn function(self, owner: Option<&Ident>, name: &str) -> Option<(Self, Option<&'i Expr>)> {
        let mut bodies: Vec<(Option<&Ident>, &Block)> = Vec::new();
        for block in owner.map_or_else(Vec::new, |it| impls_of(it, self.items)) {
            let is_known = block.trait_.is_none() || implements(block, "Default");
            bodies.extend(block.items.iter().filter_map(|item| match item {
                ImplItem::Fn(it) if is_known && it.sig.ident == name => {
                    Some((name_of(&block.self_ty), &it.block))
                }
                _ => None,
            }));
        }
        bodies.extend(self.items.iter().filter_map(|it| match &it.item {
            Item::Fn(it) if owner.is_none() && it.sig.ident == name => Some((None, &*it.block)),
            _ => None,
        }));
        let (own, body) = bodies.pop()?;
        Some(match (self.deeper(own), body.stmts.last()) {
            (Some(inner), Some(Stmt::Expr(value, None))) if bodies.is_empty() => {
                (inner, Some(value))
            }
            _ => (self, None),
        })
    }

    /// Returns the type with this name, if it derives `Default`.
    fn derived(self, name: &Ident) -> Option<DataType<'i>> {
        let mut types = self.items.iter().filter_map(DataType::of);
        types.find(|it| it.name == name && derives(it.attributes, "Default"))
    }

    fn deeper(self, own: Option<&'i Ident>) -> Option<Self> {
        let depth = self.depth + 1;
        (depth < DEPTH_MAX).then_some(Self { own, depth, ..self })
    }
}

fn plain_type(name: &Ident) -> Option<(&'static str, Option<&'static str>)> {
    let mut types = PLAIN_TYPES.into_iter();
    types.find(|(names, _)| names.split(' ').any(|it| name == it))
}

fn is_member(member: &Member, field: &Field) -> bool {
    matches!(member, Member::Named(name) if Some(name) == field.ident.as_ref())
}

fn is_capitalized(name: &Ident) -> bool {
    name.to_string().starts_with(char::is_uppercase)
}

fn json_of(literal: &Lit) -> Option<String> {
    match literal {
        Lit::Bool(it) => Some(it.value.to_string()),
        Lit::Int(it) => Some(it.base10_digits().to_owned()),
        Lit::Float(it) => Some(it.base10_digits().to_owned()),
        Lit::Str(it) => Some(format!("{:?}", it.value())),
        _ => None,
    }
}
