//! The examples of 0.3.0 to 0.6.0, which shipped the same files.

#[rustfmt::skip]
mod launch;
#[rustfmt::skip]
mod permit;
#[rustfmt::skip]
mod worker;

#[test]
fn examples_are_unchanged() {
    super::assert_unchanged([
        ("launch", include_str!("launch.rs"), 0xfcf3_3e68),
        ("permit", include_str!("permit.rs"), 0xcbae_1e9a),
        ("worker", include_str!("worker.rs"), 0x6843_3225),
    ]);
}
