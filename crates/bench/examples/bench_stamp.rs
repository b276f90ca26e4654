//! The job command of `bench_start`. It sends its job id and start time to the socket in its
//! argument.
//!
//! It is a separate binary without an async runtime, because its startup is part of the
//! measurement.

#![expect(clippy::expect_used, reason = "a failed step ends the benchmark")]

use std::os::unix::net::UnixDatagram;

use fermata_e2e::now_us;

fn main() {
    let at_us = now_us();
    let variable = |name| std::env::var(name).unwrap_or_default();
    let message = format!(
        "{} {} {at_us}",
        variable("FERMATA_JOB"),
        variable("FERMATA_START_AT_US")
    );
    let socket = std::env::args_os().nth(1).expect("a socket");
    let sender = UnixDatagram::unbound().expect("a socket");
    sender
        .send_to(message.as_bytes(), socket)
        .expect("the benchmark is listening");
}
