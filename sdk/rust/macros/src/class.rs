//! `#[oprc::class]`: the fields of a struct.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{Error, Field, Fields, ItemStruct, Result};

use crate::crate_source::SourceItem;
use crate::data_types::reachable;
use crate::literals::{Origin, Source};
use crate::marks::{conditions, doc_text, reject_options};
use crate::types::{arguments_of, find_name, is_shared_mutable, without_self};
use crate::{crate_source, expiring, notes, serde_checks};

pub(crate) fn expand(options: TokenStream, item: ItemStruct) -> TokenStream {
    let items = crate_source::read();
    let mut errors = serde_checks::check(&item, &items);
    errors.extend(check(options, &item).err());
    // A struct with a mistake still gets what it can, so that the compiler reports only that.
    let generated = item
        .generics
        .params
        .is_empty()
        .then(|| generate(&item, &items));
    let errors = errors.into_iter().map(Error::into_compile_error);
    quote!(#item #generated #(#errors)*)
}

fn check(options: TokenStream, item: &ItemStruct) -> Result<()> {
    reject_options(options)?;
    if !item.generics.params.is_empty() {
        return Err(Error::new_spanned(
            &item.generics,
            "a class cannot be generic",
        ));
    }
    if let Fields::Unnamed(fields) = &item.fields {
        let message = "the fields of a class need names, under which they are stored";
        return Err(Error::new_spanned(fields, message));
    }

    let mut types = item.fields.iter().map(|field| &field.ty);
    match types.find_map(|ty| find_name(ty, is_shared_mutable)) {
        Some(name) => Err(Error::new_spanned(
            name,
            "a method with `&self` could change this field, which would not be stored; use the \
             plain type, because only one method at a time changes an object",
        )),
        None => Ok(()),
    }
}

fn generate(item: &ItemStruct, items: &[SourceItem]) -> TokenStream {
    let class = &item.ident;
    let doc = doc_text(&item.attrs);
    let expiring = expiring::fields_of(class, items).into_iter();
    let (literals, computed) = literal_and_computed(item, items);
    let named_fields = || item.fields.iter().filter(|field| field.ident.is_some());
    let comparers = named_fields().map(|field| trait_constant(class, field, "COMPARER"));
    let equalities = named_fields().map(|field| equalities(class, field, items));
    let notes = notes::of_crate(items);
    let names = format_ident!("{class}Fields");
    let initial = quote_spanned!(class.span()=> <#class as ::core::default::Default>::default());

    let fields = item.fields.iter().filter_map(|field| parts(class, field));
    let (stored, (declared, named)): (Vec<_>, (Vec<_>, Vec<_>)) = fields.unzip();
    let shared = item.fields.iter().filter_map(shared_field);
    quote! {
        #[allow(dead_code, missing_docs, private_interfaces, unreachable_pub, unused_imports)]
        const _: () = {
            use ::oprc::__private::Lacks as _;

            ::oprc::__private::inventory::submit!(::oprc::__private::Notes(&[#(#notes),*]));
            ::oprc::__private::inventory::submit! {
                ::oprc::__private::Equalities(&[#(#equalities),*])
            }

            impl ::oprc::__private::State for #class {
                const DOC: &'static str = #doc;
                const EXPIRING: &'static [&'static str] = &[#(#expiring),*];
                const LITERALS: &'static [&'static str] = &[#(#literals),*];
                const COMPUTED: &'static [&'static str] = &[#(#computed),*];
                const COMPARERS: &'static [::core::option::Option<::oprc::__private::Comparer>] =
                    &[#(#comparers),*];

                fn initial() -> Self {
                    #initial
                }

                fn fields(
                    &mut self,
                ) -> ::std::vec::Vec<(&'static str, &mut dyn ::oprc::__private::Stored)> {
                    ::std::vec![#(#stored),*]
                }

                fn shared_fields(
                    &self,
                ) -> ::std::vec::Vec<(&'static str, &dyn ::oprc::__private::Stored)> {
                    ::std::vec![#(#shared),*]
                }
            }

            pub struct #names { #(#declared),* }

            impl #class {
                /// The names of the fields, for queries.
                pub const FIELDS: #names = #names { #(#named),* };
            }
        };
    }
}

/// Returns the names of the fields whose initial value is a literal, and of those that compute it.
fn literal_and_computed(item: &ItemStruct, items: &[SourceItem]) -> (Vec<String>, Vec<String>) {
    let (mut literals, mut computed) = (Vec::new(), Vec::new());
    for field in &item.fields {
        let name = field.ident.iter().map(|name| name.unraw().to_string());
        match Source::new(items).of_member_default(&item.ident, field) {
            Origin::Literal(_) => literals.extend(name),
            Origin::Unknown => {}
            Origin::Computed => computed.extend(name),
        }
    }
    (literals, computed)
}

/// Names a constant of `Traits` for the values that a field stores.
fn trait_constant(class: &syn::Ident, field: &Field, constant: &str) -> TokenStream {
    let wrappers = ["Lazy", "FieldMap", "FieldList"].iter();
    let wrapped = wrappers
        .filter_map(|it| arguments_of(&field.ty, it))
        .flatten()
        .next();
    let ty = without_self(wrapped.unwrap_or(&field.ty), class);
    let (cfg, constant) = (conditions(&field.attrs), format_ident!("{constant}"));
    quote!(#cfg <::oprc::__private::Traits<#ty>>::#constant)
}

/// The elements of `Equalities` for a field. `Debug` is slow, so only an untagged enum needs it.
fn equalities(class: &syn::Ident, field: &Field, items: &[SourceItem]) -> TokenStream {
    let equality = trait_constant(class, field, "EQUALITY");
    let types = reachable(field.ty.to_token_stream(), items);
    if types.iter().all(|ty| ty.untagged_variants().is_empty()) {
        return equality;
    }
    let by_debug = trait_constant(class, field, "DEBUG_EQUALITY");
    quote!(#equality, #by_debug)
}

/// The element of `State::shared_fields` for a field.
fn shared_field(field: &Field) -> Option<TokenStream> {
    let (name, ty) = (field.ident.as_ref()?, &field.ty);
    let (key, cfg) = (name.unraw().to_string(), conditions(&field.attrs));
    let erase = quote_spanned!(ty.span()=> ::oprc::__private::erase::<#ty>);
    Some(quote!(#cfg (#key, (#erase().shared)(&self.#name))))
}

/// The element of `State::fields` for a field, and its declaration and value in `FIELDS`.
fn parts(class: &syn::Ident, field: &Field) -> Option<(TokenStream, (TokenStream, TokenStream))> {
    let Field { vis, ty, .. } = field;
    let name = field.ident.as_ref()?;
    let key = name.unraw().to_string();
    let cfg = conditions(&field.attrs);

    let erase = quote_spanned!(ty.span()=> ::oprc::__private::erase::<#ty>);
    let stored = quote!(#cfg (#key, (#erase().exclusive)(&mut self.#name)));
    let wrapped = arguments_of(ty, "Lazy").and_then(|mut arguments| arguments.pop());
    let queried = without_self(wrapped.unwrap_or(ty), class);
    let declared = quote!(#cfg #vis #name: ::oprc::Field<#class, #queried>);
    let named = quote!(#cfg #name: ::oprc::Field::new(#key));
    Some((stored, (declared, named)))
}
