//! Passes to the SDK what the source says about the crate's types, and their schemas do not. The
//! SDK's `Note` describes each fact.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Expr, ExprLit, Field, Fields, Lit};

use crate::crate_source::SourceItem;
use crate::data_types::{DataType, Options, derives, implements, impls_of, name_of, serde_name};
use crate::literals::{Origin, Source};

/// Ends a cycle of flattened members.
const DEPTH_MAX: usize = 8;

/// Returns the elements of `Notes`.
pub(crate) fn of_crate(items: &[SourceItem]) -> Vec<TokenStream> {
    let mut all = Vec::new();
    for ty in items.iter().filter_map(DataType::of) {
        let name = serde_name(ty.name, ty.attributes);
        let mut notes = Vec::from_iter(order(&ty, items));
        if derives(ty.attributes, "JsonSchema") {
            add_parts(&ty, items, 0, &mut notes);
        }
        all.extend(
            notes
                .iter()
                .map(|it| quote!((#name, ::oprc::__private::Note::#it))),
        );
    }
    all
}

fn order(ty: &DataType<'_>, items: &[SourceItem]) -> Option<TokenStream> {
    let (options, blocks) = (Options::serde(ty.attributes), impls_of(ty.name, items));
    let is_handwritten = |name| blocks.iter().any(|block| implements(block, name));
    if is_handwritten("Ord") || is_handwritten("PartialOrd") || options.has("from") {
        return Some(quote!(UnknownOrder));
    }
    let has_derived_json = derives(ty.attributes, "Serialize") && !options.has("into");
    if !has_derived_json || !derives(ty.attributes, "PartialOrd") {
        return None;
    }
    match ty.fields {
        Some(Fields::Unnamed(fields)) if fields.unnamed.len() == 1 => {
            let options = Options::serde(&fields.unnamed[0].attrs);
            let is_converted = options.first_of(&["with", "serialize_with"]).is_some();
            (!is_converted).then(|| quote!(Newtype))
        }
        Some(_) => None,
        None => ascending(ty).map(|names| quote!(Ascending(&[#(#names),*]))),
    }
}

/// Returns the variants in the order of their discriminants, which a derived `PartialOrd` compares.
fn ascending(ty: &DataType<'_>) -> Option<Vec<String>> {
    let (mut variants, mut next) = (Vec::new(), 0_u128);
    for variant in &ty.variants {
        let discriminant = match &variant.discriminant {
            None => next,
            Some((_, Expr::Lit(ExprLit { lit, .. }))) => match lit {
                Lit::Int(number) => number.base10_parse().ok()?,
                _ => return None,
            },
            Some(_) => return None,
        };
        next = discriminant.saturating_add(1);
        variants.push((discriminant, serde_name(&variant.ident, &variant.attrs)));
    }
    variants.sort();
    Some(variants.into_iter().map(|(_, name)| name).collect())
}

/// Adds the notes of the members and variants. The schema of a type includes its flattened members.
fn add_parts(ty: &DataType<'_>, items: &[SourceItem], depth: usize, notes: &mut Vec<TokenStream>) {
    for variant in &ty.variants {
        let options = Options::serde(&variant.attrs);
        let name = serde_name(&variant.ident, &variant.attrs);
        notes.extend(aliases(&name, &options));
        notes.extend(options.has("other").then(|| quote!(Other(#name))));
    }
    for member in ty.members() {
        let options = Options::serde(&member.attrs);
        if options.has("flatten") && depth < DEPTH_MAX {
            let is_inner = |it: &DataType<'_>| Some(it.name) == name_of(&member.ty);
            for inner in DataType::with_schema(items).filter(is_inner) {
                add_parts(&inner, items, depth + 1, notes);
            }
        } else if let Some(name) = &member.ident {
            let name = serde_name(name, &member.attrs);
            notes.extend(aliases(&name, &options));
            add_default(ty, member, &name, &Source::new(items), notes);
        }
    }
}

fn aliases(name: &str, options: &Options) -> Vec<TokenStream> {
    let aliases = options.values("alias").into_iter();
    aliases.map(|alias| quote!(Alias(#name, #alias))).collect()
}

fn add_default(
    ty: &DataType<'_>,
    member: &Field,
    name: &str,
    source: &Source<'_>,
    notes: &mut Vec<TokenStream>,
) {
    let (options, of_type) = (Options::serde(&member.attrs), Options::serde(ty.attributes));
    let function = |options: &Options| {
        let path = options.values("default").pop()?;
        syn::parse_str::<Expr>(&format!("{path}()")).ok()
    };
    let origin = match (function(&options), function(&of_type)) {
        (Some(call), _) => source.of_value(&call, Some(&member.ty)),
        _ if options.has("default") => source.of_default(&member.ty),
        (_, Some(call)) => source.of_member(&call, member),
        _ if of_type.has("default") => source.of_member_default(ty.name, member),
        _ => return,
    };
    match origin {
        Origin::Literal(json) => {
            notes.push(quote!(LiteralDefault(#name)));
            let is_converted = options.first_of(&["with", "serialize_with"]).is_some();
            let json = json.filter(|_| options.has("skip_serializing_if") && !is_converted);
            notes.extend(json.map(|json| quote!(OmittedDefault(#name, #json))));
        }
        Origin::Unknown => {}
        Origin::Computed => notes.push(quote!(ComputedDefault(#name))),
    }
}
