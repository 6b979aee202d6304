//! The attributes of a function or a struct.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Error, Expr, ExprLit, Lit, LitInt, Meta, Result};

/// The marks of one function. Each is the attribute itself, for the place of an error.
#[derive(Default)]
pub(crate) struct Marks {
    pub(crate) atomic: Option<Attribute>,
    pub(crate) http: Option<Attribute>,
    pub(crate) private: Option<Attribute>,
    pub(crate) public: Option<Attribute>,
    pub(crate) readonly: Option<Attribute>,
    pub(crate) task: Option<Attribute>,
    pub(crate) upgrade: Option<Attribute>,
    pub(crate) workflow: Option<Attribute>,
    /// A mark that the function has twice. The options of one of the two would be ignored.
    repeated: Option<Attribute>,
}

impl Marks {
    /// Removes the marks from the attributes of a function. The compiler reports a misspelt one.
    pub(crate) fn take(attributes: &mut Vec<Attribute>) -> Self {
        let mut repeated = None;
        let mut take = |name| {
            let mut marks = attributes.iter().filter(|it| it.path().is_ident(name));
            repeated = repeated.take().or(marks.nth(1).cloned());
            take_mark(attributes, name)
        };
        Self {
            atomic: take("atomic"),
            http: take("http"),
            private: take("private"),
            public: take("public"),
            readonly: take("readonly"),
            task: take("task"),
            upgrade: take("upgrade"),
            workflow: take("workflow"),
            repeated,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Attribute> {
        let all = [
            &self.atomic,
            &self.http,
            &self.private,
            &self.public,
            &self.readonly,
            &self.task,
            &self.upgrade,
            &self.workflow,
        ];
        all.into_iter().flatten()
    }

    /// Checks that there are no other marks than the `allowed` ones, for `what` the function is.
    pub(crate) fn allow(&self, allowed: &[&str], what: &str) -> Result<()> {
        if let Some(mark) = &self.repeated {
            let message = "the function has this mark already; write it once, with all its options";
            return Err(Error::new_spanned(mark, message));
        }
        for mark in self.iter() {
            let name = mark.path().require_ident()?.to_string();
            if !allowed.contains(&name.as_str()) {
                return Err(Error::new_spanned(
                    mark,
                    format!("#[{name}] does not fit {what}"),
                ));
            }
            if !matches!(name.as_str(), "public" | "upgrade") {
                mark.meta.require_path_only()?;
            }
        }
        Ok(())
    }
}

/// Removes the attribute with this name.
pub(crate) fn take_mark(attributes: &mut Vec<Attribute>, name: &str) -> Option<Attribute> {
    let marks = attributes.extract_if(.., |it| it.path().is_ident(name));
    marks.last()
}

/// What a public method allows besides the synchronous call of a signed-in user.
const PUBLIC_OPTIONS: [&str; 3] = ["visitors", "asynchronous", "cancellable"];

/// The words in a mark such as `#[public(visitors)]`.
pub(crate) fn public_options(public: &Attribute) -> Result<Vec<&'static str>> {
    let mut options = Vec::new();
    if matches!(public.meta, Meta::Path(_)) {
        return Ok(options);
    }
    let parsed = public.parse_nested_meta(|word| {
        let known = PUBLIC_OPTIONS.into_iter().find(|it| word.path.is_ident(it));
        options.push(known.ok_or_else(|| word.error("unknown"))?);
        Ok(())
    });
    let message = "#[public] alone admits signed-in users; its options are visitors, asynchronous \
                   and cancellable";
    parsed.map_err(|_| Error::new_spanned(public, message))?;
    Ok(options)
}

/// The number in `#[upgrade(version = 2)]`.
pub(crate) fn state_version(upgrade: &Attribute) -> Result<u32> {
    let mut version = 0;
    let parsed = upgrade.parse_nested_meta(|option| {
        if option.path.is_ident("version") {
            version = option.value()?.parse::<LitInt>()?.base10_parse()?;
            return Ok(());
        }
        Err(option.error("unknown"))
    });
    if parsed.is_err() || version < 2 {
        let message = "write the state version that it converts to, such as \
                       #[upgrade(version = 2)]; a class without an upgrade has the version 1";
        return Err(Error::new_spanned(upgrade, message));
    }
    Ok(version)
}

pub(crate) fn reject_options(options: TokenStream) -> Result<()> {
    if options.is_empty() {
        return Ok(());
    }
    Err(Error::new_spanned(options, "this macro has no options"))
}

/// The text of the doc comments.
pub(crate) fn doc_text(attributes: &[Attribute]) -> String {
    let comments = attributes.iter().filter(|it| it.path().is_ident("doc"));
    let lines =
        comments.filter_map(
            |comment| match &comment.meta.require_name_value().ok()?.value {
                Expr::Lit(ExprLit {
                    lit: Lit::Str(text),
                    ..
                }) => Some(text.value()),
                _ => None,
            },
        );
    let lines = lines.map(|line| line.strip_prefix(' ').unwrap_or(&line).to_owned());
    Vec::from_iter(lines).join("\n").trim().to_owned()
}

/// The attributes `cfg`, which all code that is generated for their item needs too.
pub(crate) fn conditions(attributes: &[Attribute]) -> TokenStream {
    let conditions = attributes.iter().filter(|it| it.path().is_ident("cfg"));
    quote!(#(#conditions)*)
}
