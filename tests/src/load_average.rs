//! The system load, which benchmarks print.

/// The 1, 5 and 15 minute load averages.
#[must_use]
pub fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").expect("a readable /proc/loadavg");
    text.split_whitespace()
        .take(3)
        .collect::<Vec<_>>()
        .join(" ")
}
