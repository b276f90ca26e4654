//! Links and anchors in Markdown files.

use crate::harness::{assert_error, assert_passes};

const PAGE: &str = "docs/guide.md";

#[test]
fn valid_links_pass() {
    for text in [
        "[`a`](../README.md#a-tree), [b](../crates/pool/) and ![c](guide.md \"title\")",
        "# The `--a` flag, v1.0\n## Use\n## Use\n[a](#the---a-flag-v10) [b](#use-1)",
        "[a](https://example.com/missing#part) [b](../Cargo.toml#L1)",
        "`[a](missing.md)`\n```\n[b](missing.md)\n```",
    ] {
        assert_passes(PAGE, text);
    }
}

#[test]
fn broken_links_are_reported() {
    for (text, expected) in [
        (
            "\n[a](README.md)",
            ":2: broken link README.md: no such file",
        ),
        ("[a](guide.md) ![b](b.png)", "b.png: no such file"),
        ("[a]: missing.md", "no such file"),
        ("[a](../README.md#other)", "no such heading"),
        ("```\n# Comment\n```\n[a](#comment)", "no such heading"),
        ("[a](../../README.md)", "leaves the repository"),
    ] {
        assert_error(PAGE, text, expected);
    }
}
