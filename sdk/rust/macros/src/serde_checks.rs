//! Refuses the serde attributes with which a type of a class loses data, or contradicts its schema.
//! Neither can be seen at run time.

use quote::{ToTokens as _, quote};
use syn::{Attribute, Error, Field, ImplItem, ItemStruct, Variant, Visibility};

use crate::crate_source::SourceItem;
use crate::data_types::{DataType, Options, impls_of, name_of, reachable};

pub(crate) fn check(class: &ItemStruct, items: &[SourceItem]) -> Vec<Error> {
    let fields = class.fields.iter().map(|field| &field.ty);
    let state = quote!(#(#fields)*);
    let blocks = impls_of(&class.ident, items).into_iter();
    let functions = blocks.flat_map(|block| &block.items);
    let signatures = functions.filter_map(|function| match function {
        ImplItem::Fn(it) if matches!(it.vis, Visibility::Public(_)) => Some(&it.sig),
        _ => None,
    });

    let mut messages = Vec::new();
    for ty in reachable(quote!(#state #(#signatures)*), items) {
        let members = ty.members().map(|it| (member_name(it), &it.attrs));
        let variants = ty.variants.iter();
        let parts = members.chain(variants.map(|it| (it.ident.to_string(), &it.attrs)));
        messages.extend(parts.filter_map(|(name, attributes)| converted(&ty, &name, attributes)));
    }
    for ty in reachable(state, items) {
        messages.extend(ty.members().filter_map(|member| skipped(&ty, member)));
        messages.extend(hidden_variant(&ty));
    }
    let errors = messages.into_iter();
    errors
        .map(|it| Error::new_spanned(&class.ident, it))
        .collect()
}

fn member_name(member: &Field) -> String {
    let name = member.ident.as_ref().map(ToString::to_string);
    name.unwrap_or_else(|| member.ty.to_token_stream().to_string())
}

/// `schemars` ignores the functions, and declares the JSON of the member's own type.
fn converted(ty: &DataType<'_>, name: &str, attributes: &[Attribute]) -> Option<String> {
    let option = Options::serde(attributes).first_of(&["serialize_with", "deserialize_with"])?;
    let has_schema = [attributes, ty.attributes].into_iter().any(|attributes| {
        let options = Options::of(attributes, "schemars");
        options.has("with") || options.has("schema_with")
    });
    (!has_schema).then(|| {
        format!(
            "`{name}` of `{}` in {} has `{option}`, so its JSON can differ from its schema; name \
             the type that has this JSON, such as with #[schemars(with = \"String\")]",
            ty.name, ty.file
        )
    })
}

fn skipped(ty: &DataType<'_>, member: &Field) -> Option<String> {
    let options = Options::serde(&member.attrs);
    let option = options.first_of(&["skip", "skip_serializing", "skip_deserializing"])?;
    let is_confirmed =
        name_of(&member.ty).is_some_and(|it| it == "Transient" || it == "PhantomData");
    (!is_confirmed).then(|| {
        format!(
            "`{}` of `{}` in {} has `{option}`, so the class would lose its value; remove the \
             option, or write #[serde(skip)] with the type `oprc::Transient<T>` if the value may \
             be lost at the end of each call",
            member_name(member),
            ty.name,
            ty.file
        )
    })
}

/// Finds an untagged variant with the same members as an earlier variant.
fn hidden_variant(ty: &DataType<'_>) -> Option<String> {
    let form = |variant: &Variant| {
        let options = variant
            .attrs
            .iter()
            .filter(|it| it.path().is_ident("serde"));
        let fields = &variant.fields;
        quote!(#(#options)* #fields).to_string()
    };
    let variants = ty.untagged_variants();
    variants.iter().enumerate().find_map(|(index, later)| {
        let earlier = variants[..index]
            .iter()
            .find(|it| form(it) == form(later))?;
        Some(format!(
            "the untagged variant `{}` of `{}` in {} would be read back as `{}`; store the name \
             of the variant by removing `untagged`",
            later.ident, ty.name, ty.file, earlier.ident
        ))
    })
}
