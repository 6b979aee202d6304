//! The arguments and results of whole calls.

use oprc_types::error::{Code, Problem};
use oprc_types::limits::MIB;
use oprc_types::wire::PayloadForm;
use oprc_types::wit_types::NamedItems;
use wasmtime::component::Val;

use super::{option, point, shape, some};
use crate::value::{ArgumentMemory, CallOutput, Signature, WitType};

fn signature(params: &[(&str, WitType)], result: Option<WitType>) -> Signature {
    Signature {
        params: params
            .iter()
            .map(|(name, ty)| ((*name).to_owned(), ty.clone()))
            .collect(),
        result,
        declared: None,
    }
}

/// Decodes arguments without a memory limit.
fn arguments(signature: &Signature, body: &[u8], form: PayloadForm) -> Result<Vec<Val>, Problem> {
    signature.decode_arguments(body, form, &mut ArgumentMemory::new(usize::MAX))
}

fn invalid(problem: &Problem) -> &str {
    assert_eq!(problem.kind(), Code::Invalid);
    &problem.detail
}

#[test]
fn arguments_are_named_or_positional() {
    let two = signature(&[("a", WitType::U64), ("b", option(WitType::String))], None);
    let json = |text: &str| arguments(&two, text.as_bytes(), PayloadForm::Json);
    let values = vec![Val::U64(1), some(Val::String("x".into()))];
    assert_eq!(json("{\"b\":\"x\",\"a\":1}").unwrap(), values);
    assert_eq!(json("[1,\"x\"]").unwrap(), values);
    assert_eq!(json("[1]").unwrap(), vec![Val::U64(1), Val::Option(None)]);
    assert_eq!(invalid(&json("").unwrap_err()), "a: missing, expected u64");
    assert_eq!(
        invalid(&json("[1,\"x\",2]").unwrap_err()),
        "too many arguments, expected 2"
    );
    assert_eq!(
        invalid(&json("{\"a\":1,\"c\":2}").unwrap_err()),
        "c: unknown parameter, expected a: u64, b: option<string>"
    );
    assert_eq!(
        invalid(&json("{\"a\":\"x\"}").unwrap_err()),
        "a: expected u64, found string \"x\""
    );
    assert_eq!(
        json("{\"a\":\"x\"}").unwrap_err().hint,
        "the parameters are (a: u64, b: option<string>)"
    );
    assert!(
        invalid(&json("5").unwrap_err()).ends_with("or an array in their order, found number 5")
    );
    assert_eq!(
        invalid(&json("{\"a\":1} x").unwrap_err()),
        "not JSON: trailing characters at line 1 column 9"
    );
    assert_eq!(
        invalid(&arguments(&two, &[b'[', 0xff], PayloadForm::Json).unwrap_err()),
        "the body is not UTF-8 at byte 1"
    );
}

#[test]
fn single_list_or_record_argument_needs_its_own_brackets() {
    let list = signature(&[("xs", WitType::List(Box::new(WitType::U32)))], None);
    assert_eq!(
        arguments(&list, b"[[1]]", PayloadForm::Json).unwrap(),
        vec![Val::List(vec![Val::U32(1)])]
    );
    let error = arguments(&list, b"[1]", PayloadForm::Json).unwrap_err();
    assert_eq!(invalid(&error), "xs: expected list<u32>, found number 1");
    let record = signature(&[("p", point())], None);
    assert!(arguments(&record, b"{\"p\":{\"x\":1}}", PayloadForm::Json).is_ok());
    assert!(arguments(&record, b"{\"x\":1}", PayloadForm::Json).is_err());
}

#[test]
fn empty_body_has_no_arguments() {
    for body in ["", " \n", "{}", "[]"] {
        assert_eq!(
            arguments(&signature(&[], None), body.as_bytes(), PayloadForm::Json).unwrap(),
            vec![]
        );
        let all_options = signature(&[("a", option(WitType::U8))], None);
        assert_eq!(
            arguments(&all_options, body.as_bytes(), PayloadForm::Json).unwrap(),
            vec![Val::Option(None)]
        );
    }
    assert_eq!(
        arguments(&signature(&[], None), b"", PayloadForm::Raw).unwrap(),
        vec![]
    );
}

#[test]
fn raw_body_is_the_argument_of_a_method_with_one_byte_list() {
    let raw = signature(&[("data", WitType::Bytes)], None);
    assert_eq!(
        arguments(&raw, &[0, 255], PayloadForm::Raw).unwrap(),
        vec![Val::List(vec![Val::U8(0), Val::U8(255)])]
    );
    assert_eq!(
        arguments(&raw, b"", PayloadForm::Raw).unwrap(),
        vec![Val::List(vec![])]
    );
    assert_eq!(
        arguments(&raw, b"{\"data\":\"AP8=\"}", PayloadForm::Json).unwrap(),
        arguments(&raw, &[0, 255], PayloadForm::Raw).unwrap()
    );
    let other = signature(&[("data", WitType::String)], None);
    assert!(
        invalid(&arguments(&other, b"x", PayloadForm::Raw).unwrap_err())
            .starts_with("a raw body needs")
    );
}

/// A short text can describe large values, so the limit counts the memory of the values.
#[test]
fn arguments_past_the_memory_limit_are_rejected() {
    let wide: NamedItems<_> = (0..500)
        .map(|n| (format!("field-{n}"), option(WitType::U8)))
        .collect();
    let list = |item: WitType| WitType::List(Box::new(item));
    let cases = [
        (list(WitType::Record(wide)), "{}"),
        (list(list(WitType::U8)), "[]"),
        (list(WitType::U8), "1"),
        (list(WitType::String), "\"\""),
        (list(option(WitType::U8)), "null"),
        (
            list(WitType::Flags(NamedItems::new(vec!["a".into()]))),
            "[\"a\"]",
        ),
        (
            list(WitType::Enum(NamedItems::new(vec!["a".into()]))),
            "\"a\"",
        ),
        (list(WitType::Tuple(vec![WitType::U8])), "[1]"),
        (list(WitType::Bytes), "\"AAAAAAAA\""),
    ];
    for (ty, item) in cases {
        let signature = signature(&[("v", ty)], None);
        let few = format!("[[{}]]", [item; 3].join(","));
        let mut memory = ArgumentMemory::new(MIB);
        signature
            .decode_arguments(few.as_bytes(), PayloadForm::Json, &mut memory)
            .unwrap();
        let reserved = memory.reserved();
        assert!(reserved >= 3 * size_of::<Val>(), "{item}: {reserved}");
        let many = format!("[[{}]]", vec![item; MIB / (item.len() + 1)].join(","));
        let problem = signature
            .decode_arguments(
                many.as_bytes(),
                PayloadForm::Json,
                &mut ArgumentMemory::new(4 * MIB),
            )
            .unwrap_err();
        assert_eq!(problem.kind(), Code::PayloadTooLarge, "{item}: {problem}");
        assert_eq!(
            problem.detail,
            "the arguments take more than 4 MiB of the host's memory"
        );
    }
    let raw = signature(&[("data", WitType::Bytes)], None);
    assert!(
        raw.decode_arguments(&[0; 1024], PayloadForm::Raw, &mut ArgumentMemory::new(MIB))
            .is_ok()
    );
    let problem = raw
        .decode_arguments(
            &vec![0; MIB],
            PayloadForm::Raw,
            &mut ArgumentMemory::new(MIB),
        )
        .unwrap_err();
    assert_eq!(problem.kind(), Code::PayloadTooLarge);
}

#[test]
fn results_are_encoded_as_the_caller_accepts() {
    let json = |payload: &str| CallOutput {
        payload: Some(payload.to_owned().into()),
        form: PayloadForm::Json,
    };
    let none = CallOutput {
        payload: None,
        form: PayloadForm::Json,
    };
    let number = signature(&[], Some(WitType::U64));
    assert_eq!(
        number
            .encode_result(Some(&Val::U64(5)), PayloadForm::Raw, usize::MAX)
            .unwrap(),
        json("5")
    );
    assert_eq!(
        signature(&[], None)
            .encode_result(None, PayloadForm::Json, usize::MAX)
            .unwrap(),
        none
    );
    let maybe = signature(&[], Some(option(WitType::U8)));
    assert_eq!(
        maybe
            .encode_result(Some(&Val::Option(None)), PayloadForm::Json, usize::MAX)
            .unwrap(),
        json("null")
    );
    let bytes = signature(&[], Some(WitType::Bytes));
    let value = Val::List(vec![Val::U8(0), Val::U8(255)]);
    assert_eq!(
        bytes
            .encode_result(Some(&value), PayloadForm::Json, usize::MAX)
            .unwrap(),
        json("\"AP8=\"")
    );
    let raw = CallOutput {
        payload: Some(vec![0, 255].into()),
        form: PayloadForm::Raw,
    };
    assert_eq!(
        bytes
            .encode_result(Some(&value), PayloadForm::Raw, usize::MAX)
            .unwrap(),
        raw
    );
    let unit = signature(
        &[],
        Some(WitType::Result(None, Some(Box::new(WitType::String)))),
    );
    assert_eq!(
        unit.encode_result(Some(&Val::Result(Ok(None))), PayloadForm::Json, usize::MAX)
            .unwrap(),
        none
    );
}

#[test]
fn function_error_is_a_problem_with_its_json() {
    let ty = WitType::Result(Some(Box::new(WitType::Bytes)), Some(Box::new(shape())));
    let fails = signature(&[], Some(ty));
    let error = Val::Result(Err(Some(Box::new(Val::Variant(
        "circle".into(),
        Some(Box::new(Val::Float64(2.0))),
    )))));
    let problem = fails
        .encode_result(Some(&error), PayloadForm::Json, usize::MAX)
        .unwrap_err();
    assert_eq!(
        (problem.kind(), problem.error.as_str()),
        (Code::FunctionError, "{\"circle\":2}")
    );
    let ok = Val::Result(Ok(Some(Box::new(Val::List(vec![Val::U8(1)])))));
    assert_eq!(
        fails
            .encode_result(Some(&ok), PayloadForm::Raw, usize::MAX)
            .unwrap()
            .form,
        PayloadForm::Raw
    );
    let unit = signature(&[], Some(WitType::Result(None, None)));
    assert_eq!(
        unit.encode_result(Some(&Val::Result(Err(None))), PayloadForm::Json, usize::MAX)
            .unwrap_err()
            .error,
        "null"
    );
}

#[test]
fn json_past_the_limit_is_rejected() {
    let texts = || Some(Box::new(WitType::List(Box::new(WitType::String))));
    let method = signature(&[], Some(WitType::Result(texts(), texts())));
    let value = || Some(Box::new(Val::List(vec![Val::String("\0".into())])));
    let json = r#"["\u0000"]"#;
    let encode = |result, bytes_max| {
        method.encode_result(Some(&Val::Result(result)), PayloadForm::Json, bytes_max)
    };
    assert_eq!(encode(Ok(value()), 10).unwrap().payload.unwrap(), json);
    assert_eq!(encode(Err(value()), 10).unwrap_err().error, json);
    // the limit is in the string, and after it
    for bytes_max in [5, 9] {
        for (result, root) in [(Ok(value()), "result"), (Err(value()), "error")] {
            let problem = encode(result, bytes_max).unwrap_err();
            assert_eq!(problem.kind(), Code::PayloadTooLarge);
            let start = format!("the method's {root} has more than {bytes_max} bytes;");
            assert!(problem.detail.starts_with(&start), "{problem}");
        }
    }
}
