//! The stubs of a class: structs with its methods, functions and tasks, which pass each call to a
//! target. They are in an unnamed scope, so their names clash with nothing.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Ident, Signature};

use crate::member::{Kind, Member};

/// What the stubs of a class are made of.
pub(crate) struct Stubs<'c> {
    pub(crate) class: &'c Ident,
    /// Its name for callers.
    pub(crate) name: String,
    pub(crate) members: Vec<&'c Member>,
    /// More items of the stub with the methods.
    pub(crate) more_methods: TokenStream,
    /// More items of its `impl Callee`.
    pub(crate) more_of_callee: TokenStream,
}

impl Stubs<'_> {
    pub(crate) fn generate(&self) -> TokenStream {
        let Self {
            class,
            name,
            more_methods,
            more_of_callee,
            ..
        } = self;
        let [methods, functions, tasks] =
            ["Methods", "Functions", "Tasks"].map(|group| format_ident!("{class}{group}"));
        let of_methods = self.stub(&methods, Member::has_object, more_methods);
        let of_functions = self.stub(&functions, |it| it.kind == Kind::Function, &quote!());
        let of_tasks = self.stub(&tasks, |it| it.kind == Kind::Task, &quote!());
        quote! {
            #of_methods
            #of_functions
            #of_tasks

            impl ::oprc::__private::Callee for #class {
                const NAME: &'static str = #name;
                type Methods<OprcTarget> = #methods<OprcTarget>;
                type Functions<OprcTarget> = #functions<OprcTarget>;
                type Tasks<OprcTarget> = #tasks<OprcTarget>;

                fn methods_on<OprcTarget>(target: OprcTarget) -> #methods<OprcTarget> {
                    #methods(target)
                }

                fn functions_on<OprcTarget>(target: OprcTarget) -> #functions<OprcTarget> {
                    #functions(target)
                }

                fn tasks_on<OprcTarget>(target: OprcTarget) -> #tasks<OprcTarget> {
                    #tasks(target)
                }

                #more_of_callee
            }
        }
    }

    fn stub(&self, name: &Ident, has: fn(&Member) -> bool, more: &TokenStream) -> TokenStream {
        let members = self.members.iter().filter(|member| has(member));
        let methods = members.map(|member| stub_method(member));
        quote! {
            pub struct #name<OprcTarget>(OprcTarget);

            impl<OprcTarget> #name<OprcTarget> {
                #(#methods)*
                #more
            }
        }
    }
}

fn stub_method(member: &Member) -> TokenStream {
    let Member {
        ident,
        answer,
        visibility,
        doc,
        conditions,
        ..
    } = member;
    let name = member.name();
    let params = member.params.iter().map(|param| {
        let (ident, ty) = (&param.ident, &param.ty);
        quote!(#ident: #ty)
    });
    let arguments = member.params.iter().map(|param| {
        let (name, ident, is_optional) = (param.name(), &param.ident, param.is_optional);
        quote_spanned!(param.ty.span()=> .with(#name, &#ident, #is_optional))
    });
    let target = quote_spanned!(answer.span()=> ::oprc::__private::Target<#answer>);
    let starts =
        (member.kind == Kind::Workflow).then(|| quote!(+ ::oprc::__private::StartsWorkflows));
    quote_spanned! {answer.span()=>
        #conditions
        #[doc = #doc]
        #visibility fn #ident(&self, #(#params),*) -> <OprcTarget as #target>::Output
        where
            OprcTarget: #target #starts,
        {
            self.0.invoke(#name, ::oprc::__private::Payload::new(#name) #(#arguments)* .finish())
        }
    }
}

/// A method of a stub for a helper of its class. A call of it gets an error with the remedy.
pub(crate) fn helper_method(helper: &Signature, conditions: &TokenStream) -> TokenStream {
    let ident = &helper.ident;
    let params = helper.inputs.iter().skip(1).map(|_| quote!(_: impl Sized));
    quote! {
        #conditions
        pub fn #ident(&self, #(#params),*) where OprcTarget: ::oprc::__private::IsHelper {}
    }
}

/// The lints that generated code would cause in its user's crate.
pub(crate) fn allowed_lints() -> TokenStream {
    quote! {
        #[allow(
            clippy::all,
            clippy::pedantic,
            dead_code,
            missing_docs,
            non_snake_case,
            private_bounds,
            private_interfaces,
            unreachable_pub,
            unused_mut,
            unused_variables
        )]
    }
}
