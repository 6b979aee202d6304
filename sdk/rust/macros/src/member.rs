//! A function of a class that other code can call, as its signature declares it.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, FnArg, Ident, Pat, PatType, Result, ReturnType, Signature, Type};

use crate::marks::{conditions, doc_text, take_mark};
use crate::types::{Borrow, answer_of, arguments_of, check_owned, referent, without_self};

/// How a member gets its object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// By `&mut self`.
    Method,
    /// By `&self`.
    ReadOnly,
    /// In the steps of its `Flow`.
    Workflow,
    /// Not at all.
    Function,
    Task,
}

pub(crate) struct Member {
    pub(crate) ident: Ident,
    pub(crate) kind: Kind,
    /// Without `self` and the `Flow`.
    pub(crate) params: Vec<Param>,
    /// The type that implements `Answer` for its return type.
    pub(crate) answer: TokenStream,
    /// Who can use it through a stub.
    pub(crate) visibility: TokenStream,
    pub(crate) doc: String,
    /// Its attributes `cfg`.
    pub(crate) conditions: TokenStream,
}

pub(crate) struct Param {
    pub(crate) ident: Ident,
    pub(crate) ty: Type,
    /// It has the mark `#[optional]`.
    pub(crate) is_optional: bool,
}

impl Member {
    /// Reads a function of `class`. Its kind is that of its first parameter; a mark can change it.
    pub(crate) fn parse(class: &Ident, signature: &Signature, attrs: &[Attribute]) -> Result<Self> {
        check_signature(signature)?;
        let kind = kind_of(signature)?;
        let inputs = signature.inputs.iter().filter_map(|input| match input {
            FnArg::Typed(typed) => Some(typed),
            FnArg::Receiver(_) => None,
        });
        let inputs = inputs.skip(usize::from(kind == Kind::Workflow));

        let mut returned = match &signature.output {
            ReturnType::Default => quote_spanned!(signature.ident.span()=> ()),
            ReturnType::Type(_, ty) => {
                check_owned(ty)?;
                let ty = without_self(ty, class);
                quote!(#ty)
            }
        };
        if kind == Kind::Workflow {
            returned = quote_spanned! {returned.span()=>
                <#returned as ::oprc::__private::WorkflowResult>::Returned
            };
        }

        Ok(Self {
            ident: signature.ident.clone(),
            kind,
            params: inputs
                .map(|it| Param::parse(class, it))
                .collect::<Result<_>>()?,
            answer: answer_of(&returned),
            visibility: quote!(pub),
            doc: doc_text(attrs),
            conditions: conditions(attrs),
        })
    }

    /// The name that callers use.
    pub(crate) fn name(&self) -> String {
        self.ident.unraw().to_string()
    }

    /// Whether it runs on an object.
    pub(crate) fn has_object(&self) -> bool {
        !matches!(self.kind, Kind::Function | Kind::Task)
    }

    /// Returns `T` if the only parameter is an `Outcome<T>`.
    pub(crate) fn reply_type(&self) -> Option<&Type> {
        match &self.params[..] {
            [only] if self.has_object() => arguments_of(&only.ty, "Outcome")?.pop(),
            _ => None,
        }
    }
}

impl Param {
    fn parse(class: &Ident, typed: &PatType) -> Result<Self> {
        let Pat::Ident(pattern) = &*typed.pat else {
            let message = "callers know a parameter by its name, so it needs one";
            return Err(Error::new_spanned(&typed.pat, message));
        };
        if is_flow(&typed.ty) {
            let message = "a workflow takes its `Flow` first, in place of `self`; it gets its \
                           object in steps: flow.step(\"name\", |this| ...)";
            return Err(Error::new_spanned(typed, message));
        }
        Ok(Self {
            ident: pattern.ident.clone(),
            ty: without_self(&typed.ty, class),
            is_optional: take_mark(&mut typed.attrs.clone(), "optional").is_some(),
        })
    }

    /// The name that callers use. An unused parameter has the same one as a used one.
    pub(crate) fn name(&self) -> String {
        let name = self.ident.unraw().to_string();
        name.strip_prefix('_').unwrap_or(&name).to_owned()
    }
}

fn is_flow(ty: &Type) -> bool {
    let arguments = arguments_of(referent(ty).unwrap_or(ty), "Flow");
    arguments.is_some_and(|arguments| arguments.len() == 1)
}

fn kind_of(signature: &Signature) -> Result<Kind> {
    Ok(match signature.inputs.first() {
        Some(FnArg::Receiver(receiver)) => match Borrow::of_receiver(receiver) {
            Some(Borrow::Mutable) => Kind::Method,
            Some(Borrow::Shared) => Kind::ReadOnly,
            None => {
                let message = "the object outlives the call; take `&mut self`, or `&self` to read";
                return Err(Error::new_spanned(receiver, message));
            }
        },
        Some(FnArg::Typed(first)) if is_flow(&first.ty) => Kind::Workflow,
        _ => Kind::Function,
    })
}

fn check_signature(signature: &Signature) -> Result<()> {
    if let Some(keyword) = &signature.asyncness {
        let message = "calls and HTTP requests wait by themselves; remove `async`";
        return Err(Error::new_spanned(keyword, message));
    }
    if !signature.generics.params.is_empty() {
        let message = "clients need to know the types, so this cannot be generic";
        return Err(Error::new_spanned(&signature.generics, message));
    }
    if !signature.ident.to_string().is_ascii() {
        let message = "this name is a part of URLs, so it must be ASCII";
        return Err(Error::new_spanned(&signature.ident, message));
    }
    Ok(())
}
