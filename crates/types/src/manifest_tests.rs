//! Accepted and rejected manifests.

use super::*;

fn error(text: &str) -> String {
    Manifest::parse(text).unwrap_err().to_string()
}

#[test]
fn empty_manifest_has_defaults() {
    let manifest = Manifest::parse("").unwrap();
    assert_eq!(manifest, Manifest::default());
    assert_eq!(
        (
            manifest.settings.limits.cpu_ms,
            manifest.settings.limits.call_depth
        ),
        (500, 16)
    );
    assert_eq!(manifest.name, None);
}

#[test]
fn complete_manifest_is_parsed() {
    let text = r#"
        [class]
        name = "Counter"
        component = "target/wasm32-wasip2/release/counter.wasm"
        build = "make counter"
        grid = { partitions = 4, replicas = 1 }
        readonly = ["value", "history", "value"]
        [class.limits]
        cpu_ms = 10000
        [class.messages]
        attempts = 3
    "#;
    let manifest = Manifest::parse(text).unwrap();
    assert_eq!(manifest.name.unwrap().as_str(), "Counter");
    assert_eq!(manifest.build.as_deref(), Some("make counter"));
    assert_eq!(manifest.settings.readonly, ["history", "value"]);
    assert_eq!(
        (
            manifest.settings.limits.cpu_ms,
            manifest.settings.message_attempts
        ),
        (10_000, 3)
    );
    assert_eq!(
        manifest.settings.own_grid,
        Some(OwnGrid {
            partitions: 4,
            replicas: 1
        })
    );
}

#[test]
fn single_brackets_of_a_repeated_table_get_a_hint() {
    for text in ["[class]\n[class]", "[class]\n[class.index]\nname = 'a'"] {
        let hint = Manifest::parse_all(text).unwrap_err().hint;
        assert!(hint.contains("[[class.index]]"), "{text}: {hint}");
    }
}

#[test]
fn limit_above_cap_is_rejected() {
    for setting in LIMIT_SETTINGS {
        // a burst needs a rate
        let rate = if setting.key == "burst" {
            "rate = 1\n"
        } else {
            ""
        };
        let text = |value| format!("[class.limits]\n{rate}{} = {value}", setting.key);
        assert!(
            Manifest::parse(&text(setting.cap)).is_ok(),
            "{}",
            setting.key
        );
        assert!(error(&text(setting.cap + 1)).contains(setting.key));
        assert!(error(&text(0)).contains("1 to"));
    }
}

#[test]
fn method_is_readonly_or_atomic() {
    let text =
        |readonly, atomic| format!("[class]\nreadonly = [\"{readonly}\"]\natomic = [\"{atomic}\"]");
    let settings = Manifest::parse(&text("balance", "transfer"))
        .unwrap()
        .settings;
    assert!(settings.is_atomic("transfer") && !settings.is_atomic("balance"));
    assert!(
        error(&text("balance", "balance"))
            .contains("`balance` is listed as readonly and as atomic")
    );
    assert!(error("[class]\natomic = [\"a b\"]").contains("method name"));
}

#[test]
fn each_method_list_is_limited() {
    for key in [
        "readonly",
        "atomic",
        "deterministic",
        "allow.methods",
        "allow.functions",
        "allow.visitors",
        "allow.asynchronous",
        "allow.cancellable",
    ] {
        let text = |count: usize| {
            let names: Vec<_> = (0..count).map(|n| format!("\"m{n}\"")).collect();
            format!("[class]\n{key} = [{}]", names.join(","))
        };
        assert!(Manifest::parse(&text(LISTED_METHODS_MAX)).is_ok());
        assert!(
            error(&text(LISTED_METHODS_MAX + 1)).contains(&format!("{key} lists 1025 methods"))
        );
    }
}

#[test]
fn objects_are_colocated_only_on_request() {
    let colocation = |text: &str| Manifest::parse(text).unwrap().settings.colocate();
    assert_eq!(colocation(""), Colocation::None);
    assert_eq!(
        colocation("[class]\ncolocate = \"prefix\""),
        Colocation::Prefix
    );
    assert!(error("[class]\ncolocate = \"tag\"").contains("prefix"));
}

#[test]
fn time_until_objects_expire_is_limited() {
    let hours = |hours: u32| Manifest::parse(&format!("[class]\nexpire_after_hours = {hours}"));
    let max = EXPIRE_AFTER_HOURS_MAX;
    assert_eq!(hours(max).unwrap().settings.expire_after_hours, max);
    assert!(hours(0).is_err() && hours(max + 1).is_err());
}

#[test]
fn misspelled_keys_are_rejected() {
    assert!(error("[class]\nreadOnly = []").contains("readOnly"));
    assert!(error("[class.limits]\ncpu = 1").contains("cpu_ms"));
    assert!(error("[class.limits]\nburst = 1").contains("rate"));
    assert!(error("[class]\ngrid = \"a/b\"").contains("grid name"));
    assert!(error("[class]\ngrid = { partitions = 257, replicas = 1 }").contains("1 to 256"));
    assert!(error("[class]\nname = \"9\"").contains("class name"));
    assert!(error("[other]").contains("other"));
    assert!(error("[class.messages]\nattempt = 1").contains("attempt"));
}

#[test]
fn origins_are_canonical_and_errors_name_the_entry() {
    let text = |allow: &str| format!("[class.allow]\n{allow}");
    let kept = Manifest::parse(&text(
        "http = [\"HTTPS://API.example.com:443\", \"https://api.example.com\", \"http://127.0.0.1:9000\"]\n\
         networks = [\"10.0.0.0/8\"]",
    ));
    let settings = kept.unwrap().settings;
    assert_eq!(
        settings.http_origins,
        ["http://127.0.0.1:9000", "https://api.example.com"]
    );
    assert_eq!(settings.networks, ["10.0.0.0/8"]);
    let bad = error(&text("http = [\"https://api.example.com/v1\"]"));
    assert!(
        bad.contains("\"https://api.example.com/v1\" in allow.http") && bad.contains("leave out"),
        "{bad}"
    );
    assert!(error(&text("networks = [\"0.0.0.0/0\"]")).contains("8 to 32"));
    assert!(error(&text("https = []")).contains("networks"));
}

#[test]
fn class_accepts_all_callers_unless_it_names_them() {
    let access = |text: &str| {
        Manifest::parse(&format!("[class.allow]\n{text}"))
            .unwrap()
            .settings
            .access
    };
    assert_eq!(access(""), None);
    let none = access("callers = []").unwrap();
    assert!(none.classes.is_none() && none.callers.unwrap().patterns.is_empty());
    let some = access("classes = [\"Shop*\", \"Audit\", \"Audit\"]").unwrap();
    assert_eq!(some.classes.unwrap().patterns, ["Audit", "Shop*"]);
    let atomic = access("atomic_callers = [\"Shop*\"]").unwrap();
    assert_eq!(
        (atomic.callers, atomic.atomic_callers.unwrap().patterns),
        (None, vec!["Shop*".to_owned()])
    );
    let bad = error("[class.allow]\nclasses = [\"*Shop\"]");
    assert!(
        bad.contains("\"*Shop\" in allow.classes") && bad.contains("Shop*"),
        "{bad}"
    );
    for key in ["classes", "callers", "atomic_callers"] {
        let text = |count: usize| {
            let names: Vec<_> = (0..count).map(|n| format!("\"C{n}\"")).collect();
            format!("[class.allow]\n{key} = [{}]", names.join(","))
        };
        assert!(Manifest::parse(&text(ALLOWED_CLASSES_MAX)).is_ok());
        assert!(error(&text(ALLOWED_CLASSES_MAX + 1)).contains(&format!("allow.{key} lists 65")));
    }
}

#[test]
fn configuration_is_ordered_by_name() {
    let config = |text: &str| {
        Manifest::parse(&format!("[class.config]\n{text}"))
            .unwrap()
            .settings
            .config
    };
    let names: Vec<_> = config("b = \"2\"\na = \"1\"")
        .into_iter()
        .map(|entry| entry.name)
        .collect();
    assert_eq!(names, ["a", "b"]);
    assert!(error("[class.config]\n\"a b\" = \"1\"").contains("configuration name"));
    assert!(error("[class.config]\nworkers = 1").contains("string"));
    let many = |count| {
        (0..count)
            .map(|n| format!("c{n} = \"\"\n"))
            .collect::<Vec<_>>()
            .concat()
    };
    assert_eq!(config(&many(100)).len(), 100);
    assert!(error(&format!("[class.config]\n{}", many(101))).contains("100 are allowed"));
}

#[test]
fn more_than_100_message_attempts_are_rejected() {
    let text = |attempts: u32| format!("[class.messages]\nattempts = {attempts}");
    assert!(
        Manifest::parse(&text(1)).is_ok() && Manifest::parse(&text(MESSAGE_ATTEMPTS_MAX)).is_ok()
    );
    assert!(error(&text(0)).contains("1 to 100"));
    assert!(error(&text(MESSAGE_ATTEMPTS_MAX + 1)).contains("1 to 100"));
}

#[test]
fn instances_are_reused_only_on_request() {
    let policy = |text: &str| Manifest::parse(text).unwrap().settings.instances();
    assert_eq!(policy(""), InstancePolicy::Fresh);
    assert_eq!(
        policy("[class]\ninstances = \"fresh\""),
        InstancePolicy::Fresh
    );
    assert_eq!(
        policy("[class]\ninstances = \"reused\""),
        InstancePolicy::Reused
    );
    for value in ["\"shared\"", "true", "2"] {
        let error = error(&format!("[class]\ninstances = {value}"));
        assert!(error.contains(r#"may be "fresh" or "reused""#), "{error}");
        assert!(error.contains("line 2"), "{error}");
    }
}

#[test]
fn stuck_turns_are_released_by_default() {
    let policy = |text: &str| Manifest::parse(text).unwrap().settings.on_stuck();
    assert_eq!(policy(""), StuckTurnPolicy::Release);
    assert_eq!(
        policy("[class.turns]\non_stuck = \"release\""),
        StuckTurnPolicy::Release
    );
    assert_eq!(
        policy("[class.turns]\non_stuck = \"hold\""),
        StuckTurnPolicy::Hold
    );
    let unknown = error("[class.turns]\non_stuck = \"keep\"");
    assert!(
        unknown.contains("release") && unknown.contains("hold"),
        "{unknown}"
    );
}

/// A manifest with a schedule, whose arguments are at the fourth level.
fn with_arguments(arguments: &str) -> String {
    format!(
        "[[class.schedule]]\nname = 's'\ncron = '* * * * *'\nmethod = 'm'\narguments = {arguments}"
    )
}

#[test]
fn manifest_above_64_levels_is_rejected() {
    let nested = |levels: usize| {
        let arrays = levels - 4;
        let value = format!("{{ a = {}{} }}", "[".repeat(arrays), "]".repeat(arrays));
        Manifest::parse(&with_arguments(&value))
    };
    nested(MANIFEST_DEPTH_MAX).unwrap();
    let detail = nested(MANIFEST_DEPTH_MAX + 1).unwrap_err().detail;
    assert!(detail.contains("65 levels; 64 are allowed"), "{detail}");
}

#[test]
fn deepest_document_of_the_parser_does_not_overflow_the_stack() {
    let key = ["a"; 80].join(".");
    let value = format!("{}1{}", format!("{{{key}=").repeat(79), "}".repeat(79));
    let manifests = [
        with_arguments(&value),
        format!("[class]\ngrid = {value}"),
        // the parser drops these itself
        format!("[{key}]\n{key} = {value}\n="),
        format!("[{key}]\n{key} = {value}\n{key} = {value}"),
    ];
    for text in manifests {
        assert_eq!(Manifest::parse(&text).unwrap_err().kind(), Code::Invalid);
    }
}

/// Before `toml_parser` 1.1.7, each misplaced bracket raised the parser's limit on levels.
#[test]
fn syntax_errors_do_not_overflow_the_stack() {
    for value in [
        "{{}=".repeat(16_000),
        "={[]".repeat(16_000),
        "{{}.".repeat(16_000),
        format!("{{{}={}", "{}".repeat(21_000), "[".repeat(21_000)),
    ] {
        let problem = Manifest::parse(&format!("a={value}")).unwrap_err();
        assert_eq!(problem.kind(), Code::Invalid);
    }
}

#[test]
fn manifest_above_64_kib_is_rejected() {
    let text = |bytes: usize| format!("#{}", "x".repeat(bytes - 1));
    assert!(Manifest::parse(&text(MANIFEST_BYTES_MAX)).is_ok());
    assert_eq!(
        Manifest::parse(&text(MANIFEST_BYTES_MAX + 1))
            .unwrap_err()
            .kind(),
        Code::PayloadTooLarge
    );
}

const FIRST_CLASS: &str =
    "[[class]]\nname = 'A'\ncomponent = 'a.wasm'\nbuild = 'make'\nreadonly = ['get']\n";

#[test]
fn later_classes_inherit_only_component_and_build() {
    let later = "[[class]]\nname = 'B'\ncomponent = 'b.wasm'\n[class.limits]\ncpu_ms = 7\n[[class]]\nname = 'C'";
    let text = format!("{FIRST_CLASS}{later}");
    let classes = Manifest::parse_all(&text).unwrap();
    let select = |name| Manifest::select(classes.clone(), &ClassName::parse(name).unwrap());
    let b = select("B").unwrap();
    let c = select("C").unwrap();
    assert_eq!(
        (b.component, b.settings.limits.cpu_ms),
        (Some("b.wasm".into()), 7)
    );
    assert_eq!(
        (c.component, c.build),
        (Some("a.wasm".into()), Some("make".into()))
    );
    assert_eq!(c.settings, Manifest::default().settings);
    assert!(select("D").unwrap_err().detail.ends_with("A and B and C"));
    assert!(error(&text).contains("3 classes"));
}

#[test]
fn error_in_a_later_class_has_its_line_or_name() {
    for (second, expected) in [
        ("name = 'B'\nredonly = []", "line 8"),
        ("name = 'B'\natomic = 1", "line 8"),
        ("name = 'B'\nlimits.cpu_ms = 0", "class B: cpu_ms = 0"),
        ("name = 'A'", "two classes have the name A"),
        ("", "number 2 has no name"),
    ] {
        let error = error(&format!("{FIRST_CLASS}[[class]]\n{second}"));
        assert!(error.contains(expected), "{error}");
    }
}
