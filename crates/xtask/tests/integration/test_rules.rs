//! Test targets, ignored tests and sleeps.

use crate::harness::{File, assert_error, assert_passes, manifest, tidy};

#[test]
fn ignored_tests_must_name_a_requirement() {
    for attribute in [
        "#[ignore]",
        "#[ignore = \"slow\"]",
        "#[cfg_attr(unix, ignore)]",
    ] {
        let text = format!("#[test]\n{attribute}\nfn it() {{}}\n");
        assert_error(
            "crates/pool/tests/integration/a.rs",
            text,
            ":2: ignored test",
        );
    }
    assert_passes(
        "crates/pool/tests/integration/a.rs",
        "#[test]\n#[ignore = \"needs strace\"]\nfn it() {}\n",
    );
    assert_passes(
        "crates/pool/tests/integration/a.rs",
        "// #[ignore]\nfn ignore() { ignore(); }\n",
    );
}

#[test]
fn only_listed_harnesses_may_sleep() {
    let sleeps = "fn wait() { std::thread::sleep(it); }\n";
    for call in [
        "std::thread::sleep(it)",
        "tokio::time::sleep(it).await",
        "sleep (it)",
    ] {
        let text = format!("fn wait() {{ {call}; }}\n");
        assert_error(
            "crates/pool/tests/integration/a.rs",
            text.clone(),
            ":1: sleep in a test",
        );
        assert_error("tests/src/a.rs", text.clone(), ":1: sleep in a test");
        let module = format!("#[cfg(test)]\nmod tests {{\n    {text}}}\n");
        assert_error("crates/pool/src/a.rs", module, ":3: sleep in a test");
        // Clippy covers non-test code.
        assert_passes("crates/pool/src/a.rs", text);
    }
    let listed = |text: &str| {
        let waits = "# why\n\ntests/src/wait.rs\n".to_owned();
        tidy(&[
            File {
                path: "crates/xtask/waits.txt",
                text: waits,
            },
            File {
                path: "tests/src/wait.rs",
                text: text.to_owned(),
            },
        ])
    };
    assert_eq!(listed(sleeps), Ok(String::new()));
    assert!(
        listed(&sleeps.repeat(2))
            .expect_err("two sleeps")
            .contains("wait.rs:2: sleep in a test")
    );
    assert!(
        listed("fn wait() {}\n")
            .expect_err("no sleep")
            .contains("does not sleep")
    );
}

#[test]
fn each_crate_has_one_test_target() {
    for path in [
        "crates/pool/tests/a.rs",
        "crates/pool/tests/a/main.rs",
        "crates/pool/tests/integration.rs",
        "tests/tests/integration/main.rs",
    ] {
        assert_error(path, "", "extra test target");
    }
    assert_passes("crates/pool/tests/integration/main.rs", "");
    assert_passes("tests/tests/end_to_end/main.rs", "");
    let declared = manifest("fermata-api", "[[test]]\nname = \"a\"");
    assert_error("crates/it/Cargo.toml", declared, ":3: extra test target");
}

#[test]
fn unit_test_in_a_disabled_target_is_an_error() {
    let files = |target: &str| {
        [
            File {
                path: "crates/audit/Cargo.toml",
                text: manifest("fermata-audit", target),
            },
            File {
                path: "crates/audit/src/lib.rs",
                text: "#[test]\nfn new() {}\n".to_owned(),
            },
        ]
    };
    assert!(tidy(&files("[lib]\ndoctest = false")).is_ok());
    for target in ["[lib]\ntest = false", "[[bin]]\ntest = false"] {
        let found = tidy(&files(target)).unwrap_err();
        assert!(found.contains("unit tests never run"), "{found}");
    }
}
