//! The code with which the host describes and calls a class.

use heck::ToUpperCamelCase as _;
use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Error, FnArg, Ident, ReturnType, Signature};

use super::parse::{Class, Method};
use crate::member::{Kind, Member, Param};
use crate::types::read_as;

/// What `authorize` gets as the method of a connection, and its case in the enum.
const CONNECT: (&str, &str) = ("$connect", "Connection");

/// Adds the class to the registry.
pub(super) fn class_entry(name: &Ident, class: &Class) -> TokenStream {
    let text = name.to_string();
    let methods = class.methods.iter().map(|it| method_entry(name, it));
    let (hook, version) = match &class.upgrade {
        Some((hook, version)) => (quote_spanned!(hook.span()=> #name::#hook), *version),
        None => (quote!(|_, _| ()), 1),
    };
    let authorize = optional(class.authorize.as_ref().map(|it| rule(name, it, class)));
    let serve = class.http.as_ref().map(|handler| serve(name, handler));
    let http = optional(
        serve
            .as_ref()
            .map(|_| quote!(::oprc::__private::handler::<#name>())),
    );
    let doc = quote_spanned!(name.span()=> <#name as ::oprc::__private::State>::DOC);
    quote! {
        #serve

        ::oprc::__private::inventory::submit! {
            ::oprc::__private::ClassEntry {
                name: #text,
                doc: #doc,
                methods: &[#(#methods),*],
                state_version: #version,
                state_schema: ::oprc::__private::state_schema::<#name>,
                upgrade: |from| ::oprc::__private::upgrade::<#name>(from, #version, #hook),
                authorize: #authorize,
                http: #http,
            }
        }
    }
}

fn optional(value: Option<TokenStream>) -> TokenStream {
    match value {
        Some(value) => quote!(::core::option::Option::Some(#value)),
        None => quote!(::core::option::Option::None),
    }
}

fn method_entry(class: &Ident, method: &Method) -> TokenStream {
    let Method {
        member,
        kind,
        is_private,
        ..
    } = method;
    let Member {
        answer,
        doc,
        conditions,
        ..
    } = member;
    let name = member.name();
    let public = method.public.as_ref();
    let public = optional(public.map(|case| quote!(::oprc::__private::Public::#case)));
    let public_options = &method.public_options;
    let is_reply = member.reply_type().is_some();

    let arguments = Ident::new("arguments", Span::mixed_site());
    let (mut schemas, mut reads, mut values) = (Vec::new(), Vec::new(), Vec::new());
    for (index, param) in member.params.iter().enumerate() {
        let variable = format_ident!("argument_{index}", span = Span::mixed_site());
        let (ty, value) = read_as(&param.ty, &variable).expect("the parser has checked it");
        let name = param.name();
        schemas.push(quote!(.param::<#ty>(#name)));
        reads.push(quote!(let #variable = #arguments.read::<#ty>(#name);));
        values.push(value);
    }

    let run = run(class, member, &values);
    let params = member.params.iter().map(Param::name);
    quote! {
        #conditions
        ::oprc::__private::MethodEntry {
            name: #name,
            doc: #doc,
            kind: ::oprc::__private::Kind::#kind,
            public: #public,
            public_options: &[#(#public_options),*],
            is_private: #is_private,
            is_reply: #is_reply,
            params: &[#(#params),*],
            schema: || {
                ::oprc::__private::MethodSchema::default() #(#schemas)* .finish::<#answer>(#name)
            },
            run: |#arguments| {
                let mut #arguments = ::oprc::__private::Arguments::new(#arguments);
                #(#reads)*
                #run
            },
        }
    }
}

/// Calls a function with `values`, and encodes what it returns.
fn run(class: &Ident, member: &Member, values: &[TokenStream]) -> TokenStream {
    let Member { ident, answer, .. } = member;
    let name = member.name();
    let this = Ident::new("this", Span::mixed_site());
    let on_object = quote!(#class::#ident(#this, #(#values),*));
    let returned = match member.kind {
        Kind::Method | Kind::ReadOnly => on_object,
        Kind::Workflow => quote_spanned! {answer.span()=>
            ::oprc::__private::run_workflow::<#class, _>(|#this| #on_object)
        },
        Kind::Function | Kind::Task => quote!(#class::#ident(#(#values),*)),
    };

    let encoded = quote_spanned! {answer.span()=>
        ::oprc::__private::encode::<#answer>(#name, #returned)
    };
    match member.kind {
        Kind::Method => quote!(::oprc::__private::write(|#this| #encoded)),
        Kind::ReadOnly => quote!(::oprc::__private::read(|#this| #encoded)),
        Kind::Workflow | Kind::Function | Kind::Task => encoded,
    }
}

/// Calls the HTTP handler. Each conversion has the span of its type, where the compiler then
/// reports a type that a handler cannot have.
fn serve(class: &Ident, handler: &Signature) -> TokenStream {
    let name = &handler.ident;
    let request = Ident::new("request", Span::mixed_site());
    let parameter = match handler.inputs.first() {
        Some(FnArg::Typed(parameter)) => parameter.ty.span(),
        _ => name.span(),
    };
    let result = match &handler.output {
        ReturnType::Type(_, ty) => ty.span(),
        ReturnType::Default => name.span(),
    };

    let argument = quote_spanned! {parameter=>
        ::oprc::__private::HandlerRequest::from_server(#request)
    };
    let mut call = quote_spanned!(name.span()=> #class::#name(#argument));
    if handler.asyncness.is_some() {
        call = quote_spanned!(name.span()=> ::oprc::__private::block_on(#call));
    }
    let response = Ident::new("response", Span::mixed_site().located_at(result));
    let converted = quote_spanned! {result=>
        ::oprc::__private::HandlerResponse::into_server(#response)
    };
    quote! {
        impl ::oprc::__private::Serve for #class {
            fn handle_http(#request: ::oprc::http::ServerRequest) -> ::oprc::http::ServerResponse {
                let #response = #call;
                #converted
            }
        }
    }
}

/// The methods that `authorize` can be asked about, each with its case in the enum.
fn cases(class: &Class) -> impl Iterator<Item = (&Member, Ident)> {
    let members = class.methods.iter().map(|method| &method.member);
    members.filter(|member| member.has_object()).map(|member| {
        let case = member.name().to_upper_camel_case();
        // `_2fa` and `self_` have no case with their own name
        let case = syn::parse_str::<Ident>(&case).map_or(format!("Method{case}"), |_| case);
        (member, Ident::new(&case, member.ident.span()))
    })
}

/// The enum by which `authorize` knows a method.
pub(super) fn method_enum(name: &Ident, class: &Class) -> TokenStream {
    if !class.has_rule {
        return quote!();
    }
    let connection = format_ident!("{}", CONNECT.1);
    let cases = cases(class).map(|(member, case)| {
        let (conditions, doc) = (&member.conditions, format!("`{}`", member.name()));
        quote!(#conditions #[doc = #doc] #case,)
    });
    let clash = self::cases(class).find(|(_, case)| *case == connection);
    let clash = clash.map(|(member, _)| {
        let message = "for `authorize`, this name means opening a connection; rename the method";
        Error::new_spanned(&member.ident, message).into_compile_error()
    });
    let of_connection = clash.is_none().then(|| {
        quote! {
            /// Opening and keeping a connection.
            #connection,
        }
    });

    let doc = format!("What a user asks of a [`{name}`].");
    let name = format_ident!("{name}Method");
    quote! {
        #[doc = #doc]
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[allow(clippy::enum_variant_names, unreachable_pub)]
        pub enum #name {
            #(#cases)*
            #of_connection
        }
        #clash
    }
}

/// Asks `authorize` about the method with a name. It refuses an unknown one.
fn rule(name: &Ident, authorize: &Ident, class: &Class) -> TokenStream {
    let method_enum = format_ident!("{name}Method");
    let (connect, connection) = (CONNECT.0, format_ident!("{}", CONNECT.1));
    let arms = cases(class).map(|(member, case)| {
        let (conditions, text) = (&member.conditions, member.name());
        quote!(#conditions #text => #method_enum::#case,)
    });
    let function = quote_spanned!(authorize.span()=> #name::#authorize);
    let is_for_visitors =
        |method: &Method| method.member.has_object() && method.public_options.contains(&"visitors");
    let (user_type, user) = if class.has_optional_user {
        (quote!(::core::option::Option<&::oprc::User>), quote!())
    } else if class.methods.iter().any(is_for_visitors) {
        let message = "a method is open to visitors, who have no user; write \
                       `user: Option<&oprc::User>`";
        return Error::new_spanned(authorize, message).into_compile_error();
    } else {
        let user = quote!(let ::core::option::Option::Some(user) = user else { return false };);
        (quote!(&::oprc::User), user)
    };
    quote! {
        |user, method| {
            let rule: fn(&#name, #user_type, #method_enum) -> bool = #function;
            #user
            let method = match method {
                #(#arms)*
                #connect => #method_enum::#connection,
                _ => return false,
            };
            ::oprc::__private::authorize(|this| rule(this, user, method))
        }
    }
}

/// The constant `REPLIES`.
pub(super) fn replies(name: &Ident, class: &Class) -> TokenStream {
    let members = class.methods.iter().map(|method| &method.member);
    let replies = members.filter_map(|member| {
        let Member {
            ident,
            conditions,
            visibility,
            ..
        } = member;
        let (ty, name) = (member.reply_type()?, member.name());
        Some((
            quote!(#conditions #visibility #ident: ::oprc::Reply<#ty>),
            quote!(#conditions #ident: ::oprc::__private::reply(#name)),
        ))
    });
    let (declared, named): (Vec<_>, Vec<_>) = replies.unzip();

    let replies = format_ident!("{name}Replies");
    quote! {
        pub struct #replies { #(#declared),* }

        impl #name {
            /// The methods that can get the reply to a task or message.
            pub const REPLIES: #replies = #replies { #(#named),* };
        }
    }
}
