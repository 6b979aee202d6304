//! `#[oprc::class]`: the fields of a struct.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{Error, Field, Fields, ItemStruct, Result};

use crate::marks::{conditions, doc_text, reject_options};
use crate::types::{arguments_of, find_name, is_shared_mutable, without_self};
use crate::{crate_source, expiring, literals};

pub(crate) fn expand(options: TokenStream, item: ItemStruct) -> TokenStream {
    let error = check(options, &item).err();
    // A struct with a mistake still gets what it can, so that the compiler reports only that.
    let generated = item.generics.params.is_empty().then(|| generate(&item));
    let error = error.map(Error::into_compile_error);
    quote!(#item #generated #error)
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

fn generate(item: &ItemStruct) -> TokenStream {
    let class = &item.ident;
    let doc = doc_text(&item.attrs);
    let items = crate_source::read();
    let expiring = expiring::fields_of(class, &items).into_iter();
    let (literals, computed) = literals::fields_of(class, &items);
    let names = format_ident!("{class}Fields");
    let initial = quote_spanned!(class.span()=> <#class as ::core::default::Default>::default());

    let fields = item.fields.iter().filter_map(|field| parts(class, field));
    let (stored, (declared, named)): (Vec<_>, (Vec<_>, Vec<_>)) = fields.unzip();
    let shared = item.fields.iter().filter_map(shared_field);
    quote! {
        #[allow(dead_code, missing_docs, private_interfaces, unreachable_pub)]
        const _: () = {
            impl ::oprc::__private::State for #class {
                const DOC: &'static str = #doc;
                const EXPIRING: &'static [&'static str] = &[#(#expiring),*];
                const LITERALS: &'static [&'static str] = &[#(#literals),*];
                const COMPUTED: &'static [&'static str] = &[#(#computed),*];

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
