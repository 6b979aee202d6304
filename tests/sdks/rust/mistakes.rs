//! Each file in `mistakes` has mistakes, and its `.stderr` has what the compiler says about them.
//! `TRYBUILD=overwrite` writes these anew.

#[test]
fn mistakes_are_named_at_their_lines() {
    trybuild::TestCases::new().compile_fail("tests/mistakes/*.rs");
}
