//! The hex fixtures of a released format cannot be edited, added or removed.
//!
//! A fixture test that fails prints the new bytes. Pasting them would hide that released data no
//! longer decodes, so each released directory also has a checksum.

use std::path::Path;

/// Each released format, and the CRC-32 of its fixtures' names and digits in name order.
const FROZEN: &[(u32, u32)] = &[
    (1, 0xa0a5_d43a),
    (2, 0xdff5_b327),
    (3, 0x183b_1178),
    (4, 0x3dbe_0370),
    (5, 0xb8f0_4625),
    (6, 0x6dac_cbd6),
    (7, 0xe55b_e1ce),
    (8, 0xfbe1_022b),
];

fn checksum(directory: &Path) -> u32 {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|end| end == "hex"));
    paths.sort();
    let mut hasher = crc32fast::Hasher::new();
    for path in paths {
        hasher.update(path.file_name().unwrap().as_encoded_bytes());
        let mut digits = std::fs::read(&path).unwrap();
        digits.retain(|byte| !byte.is_ascii_whitespace());
        hasher.update(&digits);
    }
    hasher.finalize()
}

#[test]
fn fixtures_of_released_formats_are_unchanged() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    for &(format, released) in FROZEN {
        let found = checksum(&fixtures.join(format!("v{format}")));
        assert!(
            found == released,
            "format {format} is frozen, but its fixtures have the checksum {found:#010x}; \
             restore them, and put new state into the next format"
        );
    }
}
