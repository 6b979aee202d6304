//! `#[oprc::interface]`: the stubs of a class that is not in this crate.

use proc_macro2::TokenStream;
use quote::quote;
use syn::parse::Parser as _;
use syn::{Error, Ident, ItemTrait, LitStr, Result, TraitItem};

use crate::marks::Marks;
use crate::member::{Kind, Member};
use crate::stubs::{Stubs, allowed_lints};

pub(crate) fn expand(options: TokenStream, mut item: ItemTrait) -> Result<TokenStream> {
    let mut name = item.ident.to_string();
    let mut is_external = false;
    let parser = syn::meta::parser(|option| {
        if option.path.is_ident("name") {
            name = option.value()?.parse::<LitStr>()?.value();
        } else if option.path.is_ident("external") {
            is_external = true;
        } else {
            return Err(option.error("the options are `name = \"CLASS\"` and `external`"));
        }
        Ok(())
    });
    parser.parse2(options)?;

    let ItemTrait {
        attrs,
        vis,
        ident: class,
        items,
        ..
    } = &mut item;
    let members = items.iter_mut().map(|item| member(class, item));
    let members = members.collect::<Result<Vec<_>>>()?;
    // Not the default, for which a class of this crate with the same name would stand in.
    let deployed_name = if is_external {
        quote!(::oprc::__private::running_class())
    } else {
        quote!(::std::string::String::from(#name))
    };
    let entry = (!is_external).then(
        || quote!(::oprc::__private::inventory::submit!(::oprc::__private::InterfaceEntry(#name));),
    );
    let stubs = Stubs {
        class,
        name,
        members: members.iter().collect(),
        more_methods: quote!(),
        more_of_callee: quote! {
            fn deployed_name() -> ::std::string::String {
                #deployed_name
            }
        },
    };

    let (lints, stubs) = (allowed_lints(), stubs.generate());
    Ok(quote! {
        #(#attrs)*
        #vis enum #class {}

        #lints
        const _: () = { #stubs #entry };
    })
}

fn member(class: &Ident, item: &mut TraitItem) -> Result<Member> {
    let function = match item {
        TraitItem::Fn(function) if function.default.is_none() => function,
        _ => {
            let message = "an interface has only the signatures of functions";
            return Err(Error::new_spanned(item, message));
        }
    };
    let marks = Marks::take(&mut function.attrs);
    let mut member = Member::parse(class, &function.sig, &function.attrs)?;
    if member.has_object() {
        marks.allow(&["workflow"], "a method of an interface")?;
    } else {
        marks.allow(&["task"], "a function of an interface")?;
    }

    if marks.workflow.is_some() {
        member.kind = Kind::Workflow;
    } else if marks.task.is_some() {
        member.kind = Kind::Task;
    }
    Ok(member)
}
