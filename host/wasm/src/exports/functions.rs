//! Makes methods of the exported functions of a component, and checks their names and types.
//!
//! A handle cannot outlive its turn, because each turn has its own instance. So each call of a
//! resource's method also creates the resource: see [`crate::exports::invoke`].

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::catalog::{ClassDeclaration, Method};
use oprc_types::error::Problem;
use oprc_types::id::MethodName;
use oprc_types::loose_names;
use wasmtime::component::types::{ComponentFunc, ComponentItem, Type};
use wasmtime::component::{Component, ComponentExportIndex};

use crate::compiler::LoadPurpose;
use crate::error::{export_is_a_type, invalid};
use crate::value::{
    DeclaredTypes, NAMES_BYTES_MAX, Signature, TypeBudget, TypeNames, UnsupportedType, WitType,
    convert_type,
};

/// Methods of one class.
const METHODS_MAX: usize = 500;
/// Text of all signatures of one component. The catalog stores them.
const SIGNATURES_BYTES_MAX: usize = 256 * 1024;
/// The schemas of one class, which the catalog stores too.
const SCHEMAS_BYTES_MAX: usize = 1024 * 1024;
const _: () = assert!(
    NAMES_BYTES_MAX >= SIGNATURES_BYTES_MAX,
    "no signature is rejected that could be stored"
);

/// One exported function.
pub(crate) struct ExportedFunction {
    /// What callers see. For a method of a resource, it includes the parameters and the error of
    /// the constructor.
    pub(crate) signature: Arc<Signature>,
    pub(crate) index: ComponentExportIndex,
    /// The type is `func(list<u8>) -> list<u8>`. Such a call needs no `Val` for each byte.
    pub(crate) bytes_to_bytes: bool,
    /// The type is an `async func`.
    pub(crate) is_async: bool,
    /// `None` unless the function is a method of a resource.
    pub(crate) constructor: Option<Constructor>,
    /// The interface and the name under which the component exports the function. The interface is
    /// empty for the world.
    pub(crate) exported_as: (String, String),
}

/// The constructor that runs before a method of its resource.
pub(crate) struct Constructor {
    pub(crate) index: ComponentExportIndex,
    /// The number of its parameters. They are the first ones of the signature.
    pub(crate) params: usize,
    /// Only the constructor can fail. The method returns the `ok` value of the signature's
    /// `result`.
    pub(crate) wraps_result: bool,
}

/// An exported function, as the component declares it.
pub(crate) struct FunctionExport<'a> {
    /// The interface, such as `acme:shop/stock@1.0.0`. `None` if the world exports the function
    /// itself.
    pub(crate) interface: Option<&'a str>,
    index: ComponentExportIndex,
    pub(crate) name: String,
    pub(crate) func: ComponentFunc,
}

impl<'a> FunctionExport<'a> {
    /// Looks up an exported item. Returns `None` if it is no function.
    pub(super) fn find(
        component: &Component,
        interface: Option<&'a str>,
        name: &str,
        item: ComponentItem,
    ) -> Result<Option<Self>, Problem> {
        let ComponentItem::ComponentFunc(func) = item else {
            return Ok(None);
        };
        let parent = interface.and_then(|name| component.get_export_index(None, name));
        let index = component.get_export_index(parent.as_ref(), name);
        Ok(Some(Self {
            interface,
            index: index.ok_or_else(export_is_a_type)?,
            name: name.to_owned(),
            func,
        }))
    }

    /// The name of the method with its interface, such as `stock.get`.
    fn qualified_name(&self) -> String {
        let Some(interface) = self.interface else {
            return self.name.clone();
        };
        let interface = interface.rsplit('/').next().unwrap_or(interface);
        let interface = interface.split('@').next().unwrap_or(interface);
        format!("{interface}.{}", self.name)
    }
}

/// Makes methods of the functions of a component. For a deployment, it also checks their number,
/// names and total size.
///
/// A method has the name of its function. If there are several functions with this name, those of
/// interfaces have their qualified names. The functions of a resource always have its name before
/// theirs, as in `account.deposit`. `signature_bytes` counts for all classes of the component.
pub(super) fn collect_methods(
    functions: &[&FunctionExport<'_>],
    signature_bytes: &mut usize,
    purpose: LoadPurpose,
) -> Result<BTreeMap<String, ExportedFunction>, Problem> {
    if purpose == LoadPurpose::Deployment && functions.len() > METHODS_MAX {
        let detail = format!("the component exports more than {METHODS_MAX} functions");
        return Err(invalid(detail).hint("split it into several classes"));
    }
    let mut methods = BTreeMap::new();
    for function in functions {
        let namesakes = functions.iter().filter(|it| it.name == function.name);
        let name = &match function.name.split_once(']') {
            Some(("[constructor", _)) => continue,
            Some((_, name)) => name.to_owned(),
            None if namesakes.count() == 1 => function.name.clone(),
            None => function.qualified_name(),
        };
        let (signature, constructor) = if function.name.starts_with("[method]") {
            let (signature, constructor) = resource_method(name, function, functions, purpose)?;
            (signature, Some(constructor))
        } else {
            (convert_signature(name, &function.func, purpose)?, None)
        };
        let export = ExportedFunction {
            bytes_to_bytes: constructor.is_none()
                && signature.accepts_raw_body()
                && signature.result == Some(WitType::Bytes),
            signature: signature.into(),
            index: function.index,
            is_async: function.func.async_(),
            constructor,
            exported_as: (
                function.interface.unwrap_or_default().to_owned(),
                function.name.clone(),
            ),
        };
        if purpose == LoadPurpose::Deployment {
            check_method(name, &export.signature, signature_bytes)?;
        }
        if methods.insert(name.to_owned(), export).is_some() {
            let detail = format!("the component exports two functions with the name `{name}`");
            let hint = "rename one of them, or its interface or resource";
            return Err(invalid(detail).hint(hint));
        }
    }
    Ok(methods)
}

/// Checks the name of a method, and adds the size of its signature to `signature_bytes`.
fn check_method(
    name: &str,
    signature: &Signature,
    signature_bytes: &mut usize,
) -> Result<(), Problem> {
    MethodName::parse(name).map_err(|error| {
        invalid(format!("an exported function has an invalid name: {error}"))
            .hint("rename it in the WIT of the component")
    })?;
    *signature_bytes += signature.describe(name).signature().len();
    if *signature_bytes > SIGNATURES_BYTES_MAX {
        return Err(invalid(format!(
            "the signatures together take more than {SIGNATURES_BYTES_MAX} bytes"
        ))
        .hint("use types with fewer names, or split the component into several"));
    }
    Ok(())
}

/// Gives `methods` the schemas that their class declares, and the names that those have. For a
/// deployment, it also checks the schemas and their total size.
pub(super) fn declare_schemas(
    methods: &mut BTreeMap<String, ExportedFunction>,
    class: &ClassDeclaration,
    purpose: LoadPurpose,
) -> Result<(), Problem> {
    let mut renamed = Vec::new();
    for (name, schema) in class.schemas() {
        let unfit =
            |reason: &str| invalid(format!("the schema of `{name}` is invalid: {reason:.1000}"));
        if purpose == LoadPurpose::Deployment {
            schema.check().map_err(|reason| unfit(&reason))?;
        }
        let mut schema = schema.clone();
        // The marks of the class use the name in WIT, which must still lead to this method.
        let meant = loose_names::find(methods.keys(), |name| name.as_str(), &schema.name);
        if meant.is_none_or(|meant| meant != name) || MethodName::parse(&schema.name).is_err() {
            name.clone_into(&mut schema.name);
        }

        renamed.push((name, schema.name.clone()));
        let export = methods
            .get_mut(name)
            .ok_or_else(|| unfit("no function has exactly this name"))?;
        let signature = Arc::make_mut(&mut export.signature);
        let declared = DeclaredTypes::new(schema, &signature.params, signature.result.as_ref());
        signature.declared = Some(declared.map_err(|reason| unfit(&reason))?);
    }
    for (in_wit, in_source) in renamed {
        let export = methods.remove(in_wit);
        methods.extend(export.map(|export| (in_source, export)));
    }

    let sizes = methods
        .iter()
        .map(|(name, export)| export.signature.describe(name).schema.len());
    if purpose == LoadPurpose::Deployment && sizes.sum::<usize>() > SCHEMAS_BYTES_MAX {
        let detail = format!("the schemas of a class take more than {SCHEMAS_BYTES_MAX} bytes");
        return Err(invalid(detail).hint("use smaller types, or split the class into several"));
    }
    Ok(())
}

/// Returns the catalog entries of the `methods` of a class, in name order. Their schemas have the
/// names of their types, unless the names would take the schemas over their size limit.
pub(crate) fn describe_methods(
    methods: &BTreeMap<String, ExportedFunction>,
    type_names: &TypeNames,
) -> Vec<Method> {
    let uses: Vec<_> = methods
        .values()
        .map(|export| export.named_types(type_names))
        .collect();
    let names = type_names.distinct(&uses.iter().flatten().flatten().copied().collect());

    let described = methods.iter().zip(uses).map(|((method, export), uses)| {
        let mut uses = uses.into_iter();
        let mut next_name = || names.get(&uses.next()??).map(String::as_str);
        let mut signature = Signature::clone(&export.signature);
        for ty in signature.params.values_mut().chain(&mut signature.result) {
            ty.name_all(&mut next_name);
        }
        signature.describe(method)
    });
    let described: Vec<_> = described.collect();
    if described.iter().map(|it| it.schema.len()).sum::<usize>() <= SCHEMAS_BYTES_MAX {
        return described;
    }
    let anonymous = methods.iter().map(|(name, it)| it.signature.describe(name));
    anonymous.collect()
}

impl ExportedFunction {
    /// The named types of the signature, in the order of [`WitType::name_all`].
    fn named_types(&self, type_names: &TypeNames) -> Vec<Option<usize>> {
        let (interface, name) = &self.exported_as;
        let own = type_names.of_function(interface, name);
        let resource = name
            .strip_prefix("[method]")
            .and_then(|it| it.split_once('.'));
        let constructor = resource.and_then(|(resource, _)| {
            type_names.of_function(interface, &format!("[constructor]{resource}"))
        });
        let wraps_result = self.constructor.as_ref().is_some_and(|it| it.wraps_result);
        let parts = [
            constructor.map(|it| &it.params),
            own.map(|it| &it.params),
            own.map(|it| &it.result),
            constructor.filter(|_| wraps_result).map(|it| &it.result),
        ];
        parts.into_iter().flatten().flatten().copied().collect()
    }
}

/// Returns the signature of the method of a resource, and its constructor among `functions`.
fn resource_method(
    name: &str,
    method: &FunctionExport<'_>,
    functions: &[&FunctionExport<'_>],
    purpose: LoadPurpose,
) -> Result<(Signature, Constructor), Problem> {
    if method.func.async_() {
        let detail = format!("the method `{name}` of a resource is async, which is not supported");
        return Err(
            invalid(detail).hint("remove `async`, or make it a function without a resource")
        );
    }
    let resource = name.split('.').next().unwrap_or(name);
    let wanted = format!("[constructor]{resource}");
    let mut functions = functions.iter();
    let found = functions.find(|it| it.interface == method.interface && it.name == wanted);
    let constructor = found.ok_or_else(|| {
        invalid(format!(
            "the resource `{resource}` has no constructor, so no call could reach `{name}`"
        ))
        .hint("add a constructor; each call of a method runs it first")
    })?;
    // the first parameter of the method is the handle
    let params = (constructor.func.params()).chain(method.func.params().skip(1));
    let mut signature = convert_types(name, params, method.func.results().next(), purpose)?;
    let count = constructor.func.params().len();
    check_parameter_names(name, &signature, count)?;
    let wraps_result = match constructor.func.results().next() {
        Some(Type::Result(result)) => {
            let error = convert_types(name, std::iter::empty(), result.err(), purpose)?.result;
            add_constructor_error(name, &mut signature, error)?
        }
        _ => false,
    };
    let constructor = Constructor {
        index: constructor.index,
        params: count,
        wraps_result,
    };
    Ok((signature, constructor))
}

/// Checks that a call can name each parameter. The first `count` ones are those of the constructor.
fn check_parameter_names(name: &str, signature: &Signature, count: usize) -> Result<(), Problem> {
    let (of_constructor, of_method) = signature.params.split_at(count);
    let mut names = of_method.iter().map(|(param, _)| param);
    match names.find(|param| of_constructor.iter().any(|(other, _)| other == *param)) {
        Some(param) => Err(invalid(format!(
            "the method `{name}` and its constructor both have a parameter `{param}`"
        ))
        .hint("rename one of them; a call passes the arguments of both")),
        None => Ok(()),
    }
}

/// Makes the result of a method a `result` with the `error` of its constructor. Returns whether it
/// was none before.
fn add_constructor_error(
    name: &str,
    signature: &mut Signature,
    error: Option<WitType>,
) -> Result<bool, Problem> {
    let error = error.map(Box::new);
    if let Some(WitType::Result(_, own_error)) = &signature.result {
        if *own_error == error {
            return Ok(false);
        }
        let detail = format!("the method `{name}` and its constructor have different error types");
        return Err(invalid(detail).hint("use one type for both; a call returns either error"));
    }
    let result = WitType::Result(signature.result.take().map(Box::new), error);
    signature.result = Some(result);
    Ok(true)
}

/// Converts the type of the function `name`.
///
/// # Errors
/// `invalid-component` if a part has no JSON form or is too large.
pub(crate) fn convert_signature(
    name: &str,
    func: &ComponentFunc,
    purpose: LoadPurpose,
) -> Result<Signature, Problem> {
    convert_types(name, func.params(), func.results().next(), purpose)
}

fn convert_types<'p>(
    name: &str,
    params: impl Iterator<Item = (&'p str, Type)>,
    result: Option<Type>,
    purpose: LoadPurpose,
) -> Result<Signature, Problem> {
    let mut budget = match purpose {
        LoadPurpose::Deployment => TypeBudget::default(),
        LoadPurpose::Calls => TypeBudget::unlimited(),
    };
    let mut wit =
        |ty: &_| convert_type(ty, &mut budget).map_err(|error| unsupported_type(name, &error));
    let params = params.map(|(name, ty)| Ok((name.to_owned(), wit(&ty)?)));
    let params = params.collect::<Result<_, Problem>>()?;
    let result = result.map(|ty| wit(&ty)).transpose()?;
    Ok(Signature {
        params,
        result,
        declared: None,
    })
}

fn unsupported_type(name: &str, error: &UnsupportedType) -> Problem {
    let hint = match error {
        UnsupportedType::Resource => {
            "pass plain values such as ids instead, and keep the state in the fields of an object"
        }
        UnsupportedType::Kind("a stream" | "a future") => {
            "a call passes whole values: use a list or the value itself, or stream with an HTTP handler"
        }
        _ => "use types with a JSON form, such as numbers, strings, lists and records",
    };
    invalid(format!("the function `{name}` takes or returns {error}")).hint(hint)
}
