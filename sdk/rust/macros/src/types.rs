//! What the macros read from the way that a type is written.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::visit::{self, Visit};
use syn::visit_mut::VisitMut;
use syn::{Error, GenericArgument, Ident, PathArguments, Receiver, ReceiverKind, Result, Type};

/// Returns the type arguments of `ty` if it has this name, such as `[u8]` for `Option<u8>`.
pub(crate) fn arguments_of<'t>(ty: &'t Type, name: &str) -> Option<Vec<&'t Type>> {
    let last = match ty {
        // A type that has passed through `macro_rules!`.
        Type::Group(group) => return arguments_of(&group.elem, name),
        Type::Path(path) => path.path.segments.last().filter(|it| it.ident == name)?,
        _ => return None,
    };
    let PathArguments::AngleBracketed(list) = &last.arguments else {
        return Some(Vec::new());
    };
    let types = list.args.iter().filter_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    });
    Some(types.collect())
}

/// Returns `T` for `&T`.
pub(crate) fn referent(ty: &Type) -> Option<&Type> {
    match ty {
        Type::Group(group) => referent(&group.elem),
        Type::Reference(reference) if reference.mutability.is_none() => Some(&reference.elem),
        _ => None,
    }
}

/// How a function borrows a parameter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Borrow {
    Shared,
    Mutable,
}

impl Borrow {
    /// Returns `None` if the type is no reference.
    pub(crate) fn of_type(ty: &Type) -> Option<Self> {
        match ty {
            Type::Reference(reference) if reference.mutability.is_some() => Some(Self::Mutable),
            Type::Reference(_) => Some(Self::Shared),
            _ => None,
        }
    }

    /// Reads both `&mut self` and `self: &mut Self`. Returns `None` if `self` is no reference.
    pub(crate) fn of_receiver(receiver: &Receiver) -> Option<Self> {
        match &receiver.kind {
            ReceiverKind::Reference(_, _, Some(_)) => Some(Self::Mutable),
            ReceiverKind::Reference(_, _, None) => Some(Self::Shared),
            ReceiverKind::Typed(_, ty) => Self::of_type(ty),
            _ => None,
        }
    }
}

/// Returns a name inside `ty` that is `wanted`.
pub(crate) fn find_name(ty: &Type, wanted: impl Fn(&str) -> bool) -> Option<Ident> {
    struct Finder<F>(F, Option<Ident>);
    impl<F: Fn(&str) -> bool> Visit<'_> for Finder<F> {
        fn visit_ident(&mut self, name: &Ident) {
            if self.0(&name.to_string()) {
                self.1 = Some(name.clone());
            }
        }
    }

    let mut finder = Finder(wanted, None);
    finder.visit_type(ty);
    finder.1
}

/// Replaces `Self`, which would mean another type in the generated code.
pub(crate) fn without_self(ty: &Type, class: &Ident) -> Type {
    struct Replacer<'c>(&'c Ident);
    impl VisitMut for Replacer<'_> {
        fn visit_ident_mut(&mut self, name: &mut Ident) {
            if name == "Self" {
                *name = Ident::new(&self.0.to_string(), name.span());
            }
        }
    }

    let mut ty = ty.clone();
    Replacer(class).visit_type_mut(&mut ty);
    ty
}

/// Checks that a type owns its data and has a name, as the types of values do.
pub(crate) fn check_owned(ty: &Type) -> Result<()> {
    struct Checker(Result<()>);
    impl Visit<'_> for Checker {
        fn visit_type(&mut self, ty: &Type) {
            let message = match ty {
                Type::Reference(_) => {
                    "a value that is passed must own its data here; use a type such as `String` \
                     or `Vec<T>`"
                }
                Type::ImplTrait(_) => "clients need to know this type; name it, such as `Vec<T>`",
                _ => return visit::visit_type(self, ty),
            };
            self.0 = Err(Error::new_spanned(ty, message));
        }
    }

    let mut checker = Checker(Ok(()));
    checker.visit_type(ty);
    checker.0
}

/// Returns the type that an argument is read as, and the expression that makes the parameter's type
/// `ty` of a `variable` with that.
pub(crate) fn read_as(ty: &Type, variable: &Ident) -> Result<(TokenStream, TokenStream)> {
    if let Some(borrowed) = referent(ty) {
        return Ok((owner_of(borrowed)?, quote!(&#variable)));
    }
    if let Some(&[inner]) = arguments_of(ty, "Option").as_deref()
        && let Some(borrowed) = referent(inner)
    {
        let owner = owner_of(borrowed)?;
        let lent = quote!(#variable.as_ref().map(|value| -> &#borrowed { value }));
        return Ok((
            quote_spanned!(ty.span()=> ::core::option::Option<#owner>),
            lent,
        ));
    }
    check_owned(ty)?;
    Ok((quote!(#ty), quote!(#variable)))
}

/// The type from which a `&borrowed` can be taken.
fn owner_of(borrowed: &Type) -> Result<TokenStream> {
    check_owned(borrowed)?;
    Ok(match borrowed {
        Type::Slice(slice) => {
            let element = &slice.elem;
            quote_spanned!(borrowed.span()=> ::std::vec::Vec<#element>)
        }
        _ if arguments_of(borrowed, "str").is_some() => quote!(::std::string::String),
        _ => quote!(#borrowed),
    })
}

/// The `Answer` of a function that returns `ty`.
pub(crate) fn answer_of(ty: &TokenStream) -> TokenStream {
    quote_spanned! {ty.span()=>
        <#ty as ::oprc::__private::Classify<{
            #[allow(unused_imports)]
            use ::oprc::__private::NotResult as _;
            <::oprc::__private::Probe<#ty>>::IS_RESULT
        }>>::Answer
    }
}

/// Whether a type with this name is a lock or an atomic number, which changes behind a `&`.
pub(crate) fn is_shared_mutable(name: &str) -> bool {
    let atomic = name.strip_prefix("Atomic");
    let is_number = |it: &str| it.starts_with(['I', 'U']) && it.ends_with(['8', '6', '2', '4']);
    matches!(
        name,
        "Mutex" | "RwLock" | "AtomicBool" | "AtomicIsize" | "AtomicUsize"
    ) || atomic.is_some_and(is_number)
}
