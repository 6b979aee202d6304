//! `#[oprc::methods]`: the API of a class, and its entry in the registry of its component.

mod assignments;
mod atomicity;
mod entry;
mod futures;
mod parse;
mod queries;
mod statics;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Error, Ident, ImplItem, ItemImpl, Result, Type};

use self::parse::Class;
use crate::crate_source;
use crate::marks::{Marks, reject_options};
use crate::stubs::{Stubs, allowed_lints};

pub(crate) fn expand(options: TokenStream, mut item: ItemImpl) -> TokenStream {
    let name = reject_options(options).and_then(|()| class_name(&item));
    let mut class = Class::default();
    let mut errors = Vec::new();
    if let Ok(name) = &name {
        let items = crate_source::read();
        errors.extend(atomicity::check(name, &item, &items));
        errors.extend(futures::check(&item, &items));
        errors.extend(statics::check(name, &items));
        queries::lend_state(name, &mut item, &items);
    }
    for function in &mut item.items {
        let ImplItem::Fn(function) = function else {
            continue;
        };
        let marks = Marks::take(&mut function.attrs);
        if let Ok(name) = &name {
            errors.extend(class.add(name, function, &marks).err());
        }
    }

    assignments::observe(&mut item);

    // The other functions of a class with a mistake still work, so that the compiler reports only
    // that.
    let generated = name.map(|name| generate(&name, &class));
    let generated = generated.unwrap_or_else(Error::into_compile_error);
    let errors = errors.into_iter().map(Error::into_compile_error);
    quote!(#item #generated #(#errors)*)
}

fn class_name(item: &ItemImpl) -> Result<Ident> {
    match &*item.self_ty {
        Type::Path(path) if item.trait_.is_none() && path.path.get_ident().is_some() => {
            path.path.require_ident().cloned()
        }
        _ => {
            let message = "write `impl NAME`, for a struct with #[oprc::class]";
            Err(Error::new_spanned(&item.self_ty, message))
        }
    }
}

fn generate(name: &Ident, class: &Class) -> TokenStream {
    let stubs = Stubs {
        class: name,
        name: name.to_string(),
        members: class.methods.iter().map(|method| &method.member).collect(),
        more_methods: class.helpers.clone(),
        more_of_callee: quote!(),
    };
    let (lints, stubs) = (allowed_lints(), stubs.generate());
    let method_enum = entry::method_enum(name, class);
    let replies = entry::replies(name, class);
    let entry = entry::class_entry(name, class);
    quote! {
        #method_enum

        #lints
        const _: () = {
            #stubs
            #replies
            #entry
        };
    }
}
