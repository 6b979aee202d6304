//! Sorts the functions of an `impl` by what they are for, and checks their marks.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, quote};
use syn::{
    Attribute, Error, FnArg, Ident, ImplItemFn, Result, ReturnType, Signature, Visibility,
    parse_quote,
};

use crate::marks::{Marks, conditions, public_options, state_version};
use crate::member::{Kind, Member};
use crate::stubs::helper_method;
use crate::types::{Borrow, arguments_of, read_as};

/// The functions of a class.
#[derive(Default)]
pub(super) struct Class {
    pub(super) methods: Vec<Method>,
    /// The methods of the stub that stand for helpers.
    pub(super) helpers: TokenStream,
    /// It has a function `authorize`, even if that has a mistake.
    pub(super) has_rule: bool,
    pub(super) authorize: Option<Ident>,
    /// Its `user` is an `Option`.
    pub(super) has_optional_user: bool,
    pub(super) http: Option<Signature>,
    /// With the state version.
    pub(super) upgrade: Option<(Ident, u32)>,
}

/// A function that the host can call.
pub(super) struct Method {
    pub(super) member: Member,
    /// The cases of `Kind` and `Public` in the SDK's registry.
    pub(super) kind: TokenStream,
    pub(super) public: Option<TokenStream>,
    pub(super) public_options: Vec<&'static str>,
    pub(super) is_private: bool,
}

impl Class {
    /// Adds a function of the class `name`, whose `marks` were removed from it.
    pub(super) fn add(
        &mut self,
        name: &Ident,
        function: &mut ImplItemFn,
        marks: &Marks,
    ) -> Result<()> {
        let ident = function.sig.ident.clone();
        if let Some(mark) = &marks.upgrade {
            marks.allow(&["upgrade"], "the upgrade of a class")?;
            let upgrade = (ident, state_version(mark)?);
            return set_once(&mut self.upgrade, upgrade, mark, ONE_UPGRADE);
        }
        if let Some(mark) = &marks.http {
            marks.allow(&["http"], "an HTTP handler; the manifest opens its paths")?;
            let signature = function.sig.clone();
            return set_once(
                &mut self.http,
                signature,
                mark,
                "a class has one HTTP handler",
            );
        }
        if ident == "authorize" {
            return self.add_rule(name, function, marks);
        }

        let is_marked = marks.private.is_some() || marks.task.is_some();
        if is_pub(function) || is_marked || gets_replies(function) {
            self.methods.push(Method::parse(name, function, marks)?);
            return Ok(());
        }
        marks.allow(
            &[],
            "a helper, which only Rust code can call; make it `pub`",
        )?;
        if function.sig.receiver().is_some() {
            let conditions = conditions(&function.attrs);
            self.helpers
                .extend(helper_method(&function.sig, &conditions));
        }
        Ok(())
    }

    fn add_rule(&mut self, name: &Ident, function: &mut ImplItemFn, marks: &Marks) -> Result<()> {
        self.has_rule = true;
        // In a pattern, the name of a method that no longer exists would match all others.
        function.attrs.push(parse_quote!(#[deny(non_snake_case)]));
        marks.allow(&[], "the rule of a class, which only the host calls")?;

        let signature = &function.sig;
        let only_reads = signature.receiver().and_then(Borrow::of_receiver) == Some(Borrow::Shared);
        if only_reads && signature.inputs.len() == 3 {
            self.authorize = Some(signature.ident.clone());
            self.has_optional_user = matches!(
                &signature.inputs[1],
                FnArg::Typed(user) if arguments_of(&user.ty, "Option").is_some()
            );
            return Ok(());
        }
        let message = format!(
            "the rule of a class is \
             `fn authorize(&self, user: &oprc::User, method: {name}Method) -> bool`"
        );
        Err(Error::new_spanned(signature, message))
    }
}

const ONE_UPGRADE: &str = "a class has one upgrade, which gets the version to convert from; raise \
                           the version of that one";

fn set_once<T>(slot: &mut Option<T>, value: T, mark: &Attribute, message: &str) -> Result<()> {
    match slot.replace(value) {
        Some(_) => Err(Error::new_spanned(mark, message)),
        None => Ok(()),
    }
}

/// `pub(crate)` does not count: it lets the crate use a helper.
fn is_pub(function: &ImplItemFn) -> bool {
    matches!(function.vis, Visibility::Public(_))
}

pub(super) fn gets_replies(function: &ImplItemFn) -> bool {
    let inputs: Vec<_> = function.sig.inputs.iter().collect();
    let [FnArg::Receiver(_), FnArg::Typed(only)] = inputs[..] else {
        return false;
    };
    arguments_of(&only.ty, "Outcome").is_some_and(|arguments| arguments.len() == 1)
}

impl Method {
    fn parse(class: &Ident, function: &ImplItemFn, marks: &Marks) -> Result<Self> {
        let mut member = Member::parse(class, &function.sig, &function.attrs)?;
        for param in &member.params {
            read_as(&param.ty, &param.ident)?;
        }
        if member.kind == Kind::Function && marks.task.is_some() {
            member.kind = Kind::Task;
        }
        member.visibility = function.vis.to_token_stream();
        check_marks(&member, marks)?;
        check_not_constructor(function, &member)?;

        let kind = match member.kind {
            Kind::Method if marks.atomic.is_some() => quote!(Atomic),
            Kind::Function if marks.readonly.is_some() => quote!(ReadOnly),
            Kind::Method | Kind::Function => quote!(Plain),
            Kind::ReadOnly => quote!(ReadOnly),
            Kind::Workflow => quote!(Workflow),
            Kind::Task => quote!(Task),
        };
        let options = marks.public.as_ref().map(public_options).transpose()?;
        Ok(Self {
            kind,
            public: options.as_ref().map(|_| public_as(&member)),
            public_options: options.unwrap_or_default(),
            is_private: marks.private.is_some() || (gets_replies(function) && !is_pub(function)),
            member,
        })
    }
}

fn check_marks(member: &Member, marks: &Marks) -> Result<()> {
    let (allowed, what): (&[&str], _) = match member.kind {
        Kind::Method if member.reply_type().is_some() => (
            &["atomic", "private"],
            "a method that gets replies, which a client could forge",
        ),
        Kind::Method => (
            &["atomic", "private", "public"],
            "a method with `&mut self`; a task or workflow has no `self`, and `&self` only reads",
        ),
        Kind::ReadOnly => (
            &["private", "public"],
            "a method with `&self`, which is read-only; one that writes takes `&mut self`",
        ),
        Kind::Workflow => (&["public"], "a workflow"),
        Kind::Function => (
            &["private", "public", "readonly"],
            "a function, which has no object; a method takes `&mut self`, and a workflow a `Flow`",
        ),
        Kind::Task => (&["task"], "a task, which only a method of its class starts"),
    };
    marks.allow(allowed, what)?;

    match (&marks.public, &marks.private) {
        (Some(mark), Some(_)) => Err(Error::new_spanned(mark, "a private method is not public")),
        _ => Ok(()),
    }
}

fn check_not_constructor(function: &ImplItemFn, member: &Member) -> Result<()> {
    match &function.sig.output {
        ReturnType::Type(_, ty) if !member.has_object() && arguments_of(ty, "Self").is_some() => {
            let message = "a class has no constructor: each object begins as its `Default`; set \
                           the fields in a method, or remove `pub` to keep this as a helper";
            Err(Error::new_spanned(&function.sig, message))
        }
        _ => Ok(()),
    }
}

fn public_as(member: &Member) -> TokenStream {
    if member.has_object() {
        quote!(Method)
    } else {
        quote!(Function)
    }
}
