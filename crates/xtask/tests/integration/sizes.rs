//! The limits on file and function length.

use crate::harness::{File, assert_error, assert_passes, tidy};

#[test]
fn sizes_have_soft_and_hard_limits() {
    let file = |lines: usize| "const A: u8 = 1;\n// free\n\n".repeat(lines);
    let function = |lines: usize| {
        format!(
            "fn long<'a>() -> [u8; 2] {{\n{}}}\n",
            "    // free\n    call();\n".repeat(lines - 2)
        )
    };
    assert_passes("crates/pool/src/a.rs", file(700));
    assert_error("crates/pool/src/a.rs", file(701), "the file has 701 lines");
    assert_passes("crates/pool/tests/integration/a.rs", file(701));
    assert_passes("crates/pool/src/a.rs", function(100));
    assert_error(
        "crates/pool/src/a.rs",
        function(101),
        ":1: the function long has 101 lines",
    );
    assert_error(
        "crates/pool/tests/integration/a.rs",
        function(101),
        "the function long has 101 lines",
    );

    let noted = |text| {
        tidy(&[File {
            path: "crates/pool/src/a.rs",
            text,
        }])
        .expect("a note")
    };
    assert_eq!(noted(file(500)), "");
    assert!(noted(file(501)).starts_with("note: crates/pool/src/a.rs: the file has 501"));
    assert_eq!(noted(function(70)), "");
    assert!(noted(function(71)).starts_with("note: crates/pool/src/a.rs:1: the function long"));
}

#[test]
fn brackets_in_literals_and_comments_do_not_count() {
    let body = "    call();\n".repeat(97);
    for odd in [
        "'{'",
        "'\\''",
        "\"{\\\"\"",
        "r#\"{\"{\"#",
        "b'{'",
        "br\"{\"",
        "'é'",
        "{ /* { */ }",
    ] {
        let text = format!("fn odd<'a>() {{\n    {odd};\n{body}}}\nfn next() {{}}\n");
        assert_passes("crates/pool/src/a.rs", text.clone());
        let text = text.replace("    call();\n", "    call();\n    call();\n");
        assert_error(
            "crates/pool/src/a.rs",
            text,
            "the function odd has 197 lines",
        );
    }
}
