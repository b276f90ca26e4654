//! The examples of each release. Compiling them shows that released code still builds. Those in this
//! directory are from 0.1.0 and 0.2.0, which shipped the same files.

#![expect(dead_code, deprecated, reason = "the examples are compiled, not run")]

#[rustfmt::skip]
mod launch;
#[rustfmt::skip]
mod permit;
mod release_0_3;
#[rustfmt::skip]
mod worker;

/// Takes the name, source and FNV-1a hash of each example.
fn assert_unchanged(examples: [(&str, &str, u32); 3]) {
    for (name, source, released) in examples {
        let fnv1a = source.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
            (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
        });
        assert_eq!(fnv1a, released, "{name}.rs is frozen");
    }
}

#[test]
fn the_released_examples_are_unchanged() {
    assert_unchanged([
        ("launch", include_str!("launch.rs"), 0x26ad_7749),
        ("permit", include_str!("permit.rs"), 0x8c1a_710a),
        ("worker", include_str!("worker.rs"), 0x5321_40d5),
    ]);
}
