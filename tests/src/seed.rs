//! The seed of a randomized test.

const SEED_VARIABLE: &str = "FERMATA_SEED";

/// Returns `FERMATA_SEED` or a random seed, and prints how to repeat the run.
#[must_use]
pub fn seed() -> u64 {
    let given = std::env::var(SEED_VARIABLE).ok();
    let seed = given.map_or_else(rand::random, |text| text.parse().expect("a numeric seed"));
    println!("REPRODUCE WITH: {SEED_VARIABLE}={seed}");
    seed
}
