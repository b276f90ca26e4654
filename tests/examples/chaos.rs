//! Runs one scenario for `scripts/chaos`.

use std::process::ExitCode;
use std::time::Duration;

use fermata_e2e::{ChaosOptions, Story, chaos, load};

struct Arguments {
    story: Story,
    seconds: u64,
    seed: u64,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let name = words
        .next()
        .ok_or("missing scenario; see scripts/chaos/run --help")?;
    let story = Story::named(&name)
        .ok_or_else(|| format!("unknown scenario {name:?}; see scripts/chaos/run --help"))?;
    let mut arguments = Arguments {
        story,
        seconds: 60,
        seed: rand::random(),
    };
    while let Some(flag) = words.next() {
        let value = words.next().unwrap_or_default();
        let place = match flag.as_str() {
            "--seconds" => &mut arguments.seconds,
            "--seed" => &mut arguments.seed,
            _ => return Err(format!("unknown option {flag}; use --seconds or --seed")),
        };
        let number = value.parse();
        *place = number.map_err(|_| format!("{flag}: expected an integer, got {value:?}"))?;
    }
    Ok(arguments)
}

#[tokio::main]
async fn main() -> ExitCode {
    let mut words = std::env::args().skip(1).peekable();
    if words.peek().is_some_and(|word| word == "--list") {
        for story in Story::ALL {
            println!("{}\t{}\t{}", story.name(), story.injects(), story.needs());
        }
        return ExitCode::SUCCESS;
    }
    let arguments = match parse(words) {
        Ok(arguments) => arguments,
        Err(why) => {
            eprintln!("scripts/chaos: {why}");
            return ExitCode::from(2);
        }
    };
    let name = arguments.story.name();
    println!(
        "REPRODUCE WITH: scripts/chaos/{name} --seconds {} --seed {}",
        arguments.seconds, arguments.seed
    );
    println!("system load before: {}", load());
    let options = ChaosOptions {
        rounds_min: 1,
        duration: Duration::from_secs(arguments.seconds),
        seed: arguments.seed,
    };
    let report = chaos(arguments.story, options).await;
    println!("{report}");
    println!("system load after: {}", load());
    if report.holds() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
