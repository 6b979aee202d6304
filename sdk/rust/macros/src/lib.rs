//! The attribute macros of `oprc-sdk`. Use them through that crate.
//!
//! The macros only read names and marks. What a type is, the compiler finds out in the generated
//! code, so aliases work. That code carries the spans of the source, so an error names the user's
//! line.

mod class;
mod crate_source;
mod data_types;
mod expiring;
mod interface;
mod literals;
mod marks;
mod member;
mod methods;
mod notes;
mod row;
mod serde_checks;
mod stubs;
mod types;

use proc_macro::TokenStream;

/// Makes a struct the state of a class. The class has the name of the struct, and each object has
/// its fields. The struct's `Default` is the state of a new object.
///
/// | type of a field | is loaded | is stored |
/// | --- | --- | --- |
/// | any `Value` | for each call | if it has changed |
/// | `Lazy<T>` | at its first use | if it has changed |
/// | `FieldMap<T>`, `FieldList<T>` | entry by entry | entry by entry |
///
/// The struct gets the constant `FIELDS`, whose members name its fields in queries.
#[proc_macro_attribute]
pub fn class(options: TokenStream, item: TokenStream) -> TokenStream {
    class::expand(options.into(), syn::parse_macro_input!(item)).into()
}

/// Makes the functions of an `impl` the API of its class. Their doc comments and types describe it
/// to clients. A class has one such `impl`.
///
/// | in the source | is |
/// | --- | --- |
/// | `pub fn` with `&mut self` | a method. If it panics or returns an `Err`, it stores nothing |
/// | `pub fn` with `&self` | a read-only method. It cannot emit, send or call one that writes |
/// | `pub fn` without `self` | a function, which runs without an object |
/// | `pub fn` with `flow: &Flow<Self>` first | a workflow |
/// | `fn` with only an `Outcome<T>` | a method for replies, and a member of the constant `REPLIES` |
/// | `fn authorize(&self, user: &User, method: NAMEMethod) -> bool` | the rule for end users |
/// | any other `fn` | a helper |
///
/// | mark | meaning |
/// | --- | --- |
/// | `#[atomic]` | the method commits together with all that it calls, or nothing does |
/// | `#[public]` | signed-in users can call the function, or the method if `authorize` admits them |
/// | `#[public(visitors)]` | callers without a token can too. `authorize` then takes `Option<&User>` |
/// | `#[public(asynchronous, cancellable)]` | users can call it asynchronously; they can cancel such a call, or the workflow |
/// | `#[private]` | timers, messages, triggers, schedules and sockets can call the method, but no client |
/// | `#[readonly]` | the function only reads |
/// | `#[task]` | the function is a task |
/// | `#[http]` | the function is the HTTP handler of the class |
/// | `#[upgrade(version = 2)]` | the function converts objects to this state version; see `StoredState` |
///
/// Parameters, results and errors are `Value`s. A parameter can also be a reference to one, such as
/// `&str`. A caller can leave out an `Option`.
///
/// For `authorize`, the macro declares an enum such as `BoardMethod`. It has a case for each
/// method, and `Connection` for opening and keeping a connection.
#[proc_macro_attribute]
pub fn methods(options: TokenStream, item: TokenStream) -> TokenStream {
    methods::expand(options.into(), syn::parse_macro_input!(item)).into()
}

/// Makes a struct a row of a query, for `Query::select` and `Object::row`. Each field of the struct
/// gets the field of the class with the same name. The compiler checks that name and its type; a
/// `Lazy<T>` of the class is a `T` in the row.
///
/// ```ignore
/// #[derive(oprc::Row)]
/// #[row(class = Article)]
/// struct Listed {
///     #[row(id)]
///     id: String,
///     title: String,
///     #[row(include)]
///     author: Author,
/// }
/// ```
///
/// | attribute of a field | the field gets |
/// | --- | --- |
/// | `#[row(id)]`, `#[row(version)]` | the object's id as a `String`, or its version as a `u64` |
/// | `#[row(field = tags)]` | the class's field with this other name |
/// | `#[row(key = "address#/city")]` | a member or a map entry, which the compiler does not check |
/// | `#[row(include)]`, also with `field` or `key` | the objects whose ids are in the class's field (a join) |
///
/// An included field is another row, an `Option` of a row, or for a list of ids a `Vec` of rows. A
/// missing object is `None` in an `Option`, is left out of a `Vec`, and otherwise ends the call. An
/// included row cannot include further objects.
///
/// For a class of another project, write `#[row(interface = Stock)]`. The names and types of its
/// fields are checked when the query runs.
#[proc_macro_derive(Row, attributes(row))]
pub fn row(item: TokenStream) -> TokenStream {
    row::expand(&syn::parse_macro_input!(item))
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}

/// Confirms that the changes of a `static` are lost at the end of each call, as those of a cache
/// can be. Without this mark, a crate with a class cannot have a `static mut`, or a static with a
/// lock, a cell or an atomic number.
///
/// ```ignore
/// #[oprc::transient]
/// static RATES: Mutex<BTreeMap<String, f64>> = Mutex::new(BTreeMap::new());
/// ```
#[proc_macro_attribute]
pub fn transient(options: TokenStream, item: TokenStream) -> TokenStream {
    let parsed = syn::parse::<syn::Item>(item.clone());
    // `thread_local!` and `lazy_static!` pass the attribute on to a constant or a struct.
    let checked = marks::reject_options(options.into())
        .and(parsed)
        .and_then(|it| match it {
            syn::Item::Static(_) | syn::Item::Const(_) | syn::Item::Struct(_) => Ok(()),
            _ => Err(syn::Error::new_spanned(
                it,
                "#[oprc::transient] is for a `static`",
            )),
        });
    let error = checked.err().map(|it| it.into_compile_error().into());
    TokenStream::from_iter([item].into_iter().chain(error))
}

/// Declares a class of another project or language, so that the compiler checks its calls. Write a
/// trait with the methods that you use; it becomes a type with the functions of `Class`.
///
/// ```ignore
/// #[oprc::interface]
/// trait Stock {
///     /// A method.
///     fn take(&mut self, count: u32, #[optional] note: Option<&str>) -> Result<u64, String>;
///     /// A function.
///     fn total() -> u64;
/// }
///
/// let price = Stock::at("tea").take(2, None)?;
/// ```
///
/// - The name of the trait is that of the deployed class, unless `#[oprc::interface(name = "...")]`
///   gives another one. The spelling of a method does not matter: `put_back` calls `putBack`.
/// - The members of structs need the callee's spelling, such as by
///   `#[serde(rename_all = "camelCase")]`.
/// - `None` is sent as `null`. With `#[optional]`, it is left out at the end of the arguments.
/// - Mark a workflow with `#[workflow]`.
/// - `#[oprc::interface(external)]` declares the workers of the running class: its functions, and
///   its tasks with the mark `#[task]`.
#[proc_macro_attribute]
pub fn interface(options: TokenStream, item: TokenStream) -> TokenStream {
    let item = syn::parse_macro_input!(item);
    let expanded = interface::expand(options.into(), item);
    expanded
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}
