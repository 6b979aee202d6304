//! `#[derive(Row)]`: a struct that a query fills.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, Field, Fields, Ident, ItemStruct, LitStr, Path, Result, Type};

use crate::types::without_self;

/// A struct with the attribute `#[row(..)]`.
pub(crate) struct Row {
    pub(crate) name: Ident,
    pub(crate) class: Path,
    columns: Vec<Column>,
}

/// A field of a row.
struct Column {
    name: Ident,
    ty: Type,
    content: Content,
}

enum Content {
    Id,
    Version,
    Value(Origin),
    Included(Origin),
}

/// The field of the class that a column is read from.
enum Origin {
    /// A member of the class's `FIELDS`, which the compiler checks.
    Declared(Ident),
    /// A key or path, which the host checks.
    Key(LitStr),
}

pub(crate) fn expand(item: &ItemStruct) -> Result<TokenStream> {
    let row = Row::parse(item)?;
    let Row { name, class, .. } = &row;
    // The user's own names cannot hide these variables.
    let [selection, source] = ["selection", "source"].map(|it| Ident::new(it, Span::mixed_site()));
    let selected = row.columns.iter().map(|it| it.select(class, &selection));
    let read = row.columns.iter().map(|it| it.read(&source));
    let has_includes = row.included_types().next().is_some();
    let level_checks = row.included_types().map(|ty| {
        quote_spanned! {ty.span()=>
            const _: () = ::core::assert!(
                !<<#ty as ::oprc::__private::Included>::Row as ::oprc::Row>::HAS_INCLUDES,
                "an included row cannot include further objects; read them with `Query::ids`",
            );
        }
    });
    Ok(quote! {
        #[automatically_derived]
        #[allow(unused_variables)]
        impl ::oprc::Row for #name {
            type Class = #class;
            const HAS_INCLUDES: bool = #has_includes;

            fn select_columns(#selection: &mut ::oprc::__private::Selection<#class>) {
                #(#selected)*
            }

            fn from_source(#source: &::oprc::__private::Source<'_>) -> Self {
                Self { #(#read),* }
            }
        }

        #(#level_checks)*
    })
}

impl Row {
    pub(crate) fn parse(item: &ItemStruct) -> Result<Self> {
        let mut classes = Vec::new();
        for attribute in row_attributes(&item.attrs) {
            attribute.parse_nested_meta(|option| {
                let is_interface = option.path.is_ident("interface");
                if !is_interface && !option.path.is_ident("class") {
                    return Err(option.error("write `class = CLASS` or `interface = INTERFACE`"));
                }
                classes.push((option.value()?.parse::<Path>()?, is_interface));
                Ok(())
            })?;
        }
        let Ok([(class, is_interface)]) = <[_; 1]>::try_from(classes) else {
            let message = "a row names its class once, as in #[row(class = Order)]";
            return Err(Error::new_spanned(&item.ident, message));
        };
        if !item.generics.params.is_empty() {
            let message = "a row cannot be generic";
            return Err(Error::new_spanned(&item.generics, message));
        }
        let Fields::Named(fields) = &item.fields else {
            let message = "the fields of a row need names, which are those in its class";
            return Err(Error::new_spanned(&item.ident, message));
        };

        let fields = fields.named.iter();
        let columns = fields.map(|field| Column::parse(&item.ident, field, is_interface));
        Ok(Self {
            name: item.ident.clone(),
            class,
            columns: columns.collect::<Result<_>>()?,
        })
    }

    /// The types of the fields with `#[row(include)]`.
    pub(crate) fn included_types(&self) -> impl Iterator<Item = &Type> {
        let columns = self.columns.iter();
        let included = columns.filter(|it| matches!(it.content, Content::Included(_)));
        included.map(|column| &column.ty)
    }
}

impl Column {
    fn parse(row: &Ident, field: &Field, is_of_interface: bool) -> Result<Self> {
        let name = field.ident.clone().expect("the fields have names");
        let (mut words, mut origins) = (Vec::new(), Vec::new());
        for attribute in row_attributes(&field.attrs) {
            attribute.parse_nested_meta(|option| {
                match option.path.require_ident()?.to_string().as_str() {
                    "field" => origins.push(Origin::Declared(option.value()?.parse()?)),
                    "key" => origins.push(Origin::Key(option.value()?.parse()?)),
                    word @ ("id" | "version" | "include") => words.push(word.to_owned()),
                    _ => return Err(option.error(OPTIONS)),
                }
                Ok(())
            })?;
        }

        let origin_count = origins.len();
        let mut origin = (origins.pop()).unwrap_or_else(|| Origin::Declared(name.clone()));
        if is_of_interface {
            origin = Origin::Key(origin.key());
        }
        let content = match (words.join(",").as_str(), origin_count) {
            ("id", 0) => Content::Id,
            ("version", 0) => Content::Version,
            ("", 0 | 1) => Content::Value(origin),
            ("include", 0 | 1) => Content::Included(origin),
            _ => return Err(Error::new_spanned(name, OPTIONS)),
        };
        let ty = without_self(&field.ty, row);
        Ok(Self { name, ty, content })
    }

    /// The statement that requests the column. The compiler checks its name and type here.
    fn select(&self, class: &Path, selection: &Ident) -> TokenStream {
        let ty = &self.ty;
        let declared = |name: &Ident| {
            // An error then points at the field of the row, and not at the name of the class.
            let tokens = quote!(<#class>::FIELDS.#name).into_iter();
            TokenStream::from_iter(tokens.map(|mut token| {
                token.set_span(name.span());
                token
            }))
        };
        match &self.content {
            Content::Id | Content::Version => quote!(),
            Content::Value(Origin::Declared(name)) => {
                let field = declared(name);
                quote_spanned!(ty.span()=> #selection.field::<#ty>(#field);)
            }
            Content::Value(Origin::Key(key)) => {
                quote!(#selection.field::<#ty>(::oprc::Field::new(#key));)
            }
            Content::Included(Origin::Declared(name)) => {
                let field = declared(name);
                quote_spanned!(ty.span()=> #selection.include::<#ty, _, _>(#field);)
            }
            Content::Included(Origin::Key(key)) => quote!(#selection.include_key::<#ty>(#key);),
        }
    }

    /// The column in the struct expression of the row.
    fn read(&self, source: &Ident) -> TokenStream {
        let Self { name, ty, .. } = self;
        let mut source = source.clone();
        source.set_span(source.span().located_at(ty.span()));
        match &self.content {
            Content::Id => quote_spanned!(ty.span()=> #name: #source.id()),
            Content::Version => quote_spanned!(ty.span()=> #name: #source.version()),
            Content::Value(origin) => {
                let key = origin.key();
                quote_spanned!(ty.span()=> #name: #source.field::<#ty>(#key))
            }
            Content::Included(origin) => {
                let key = origin.key();
                quote_spanned!(ty.span()=> #name: #source.included::<#ty>(#key))
            }
        }
    }
}

impl Origin {
    fn key(&self) -> LitStr {
        match self {
            Self::Declared(name) => LitStr::new(&name.unraw().to_string(), name.span()),
            Self::Key(key) => key.clone(),
        }
    }
}

const OPTIONS: &str = "a field of a row has `id`, or `version`, or one of `field = NAME` and \
                       `key = \"PATH\"`, which can follow `include`";

fn row_attributes(attributes: &[Attribute]) -> impl Iterator<Item = &Attribute> {
    attributes.iter().filter(|it| it.path().is_ident("row"))
}
