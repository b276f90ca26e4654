//! Reads a log from standard input, and prints the pool's digest after each entry.
//!
//! `scripts/replay-test` builds this against each released `fermata-pool`, so it may use only the
//! API of 0.1.0.

use fermata_pool::Pool;
use fermata_pool::command::Entry;

fn main() -> Result<(), bincode::Error> {
    let log: Vec<Entry> = bincode::deserialize_from(std::io::stdin().lock())?;
    let mut pool = Pool::new();
    for (index, entry) in (1..).zip(&log) {
        pool.apply(index, entry);
        println!("{}", pool.digest());
    }
    Ok(())
}
