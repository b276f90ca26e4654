//! Reads the stored-format fixtures, which serve as seeds.

use std::fs;
use std::path::Path;

/// The bytes of every fixture whose name starts with `prefix`, in all formats (`v1`, `v2`, ...).
pub(crate) fn read(prefix: &str) -> Vec<Vec<u8>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../replica/tests/fixtures");
    let mut fixtures: Vec<Vec<u8>> = fs::read_dir(root)
        .expect("the fixtures exist")
        .map(|format| format.expect("the directory is readable"))
        .filter(|format| format.file_name().to_string_lossy().starts_with('v'))
        .flat_map(|format| fs::read_dir(format.path()).expect("the fixtures exist"))
        .map(|file| file.expect("the directory is readable"))
        .filter(|file| file.file_name().to_string_lossy().starts_with(prefix))
        .map(|file| from_hex(&fs::read_to_string(file.path()).expect("the fixture is text")))
        .collect();
    fixtures.sort();
    fixtures
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text
        .chars()
        .filter_map(|digit| digit.to_digit(16))
        .collect();
    digits
        .as_chunks::<2>()
        .0
        .iter()
        .map(|pair| (pair[0] * 16 + pair[1]) as u8)
        .collect()
}
