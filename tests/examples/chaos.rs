//! Runs one scenario for `scripts/chaos`.

use std::fmt::Display;
use std::process::ExitCode;
use std::time::Duration;

use fermata_e2e::{
    ChaosOptions, ChaosReport, FaultScenario, NetworkScenario, chaos, load_average, secure_chaos,
};

enum Scenario {
    Fault(FaultScenario),
    Network(NetworkScenario),
}

struct Arguments {
    name: String,
    scenario: Scenario,
    seconds: u64,
    seed: u64,
    is_secure: bool,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let name = words
        .next()
        .ok_or("missing scenario; see scripts/chaos/run --help")?;
    let scenario = FaultScenario::named(&name)
        .map(Scenario::Fault)
        .or_else(|| NetworkScenario::named(&name).map(Scenario::Network))
        .ok_or_else(|| format!("unknown scenario {name:?}; see scripts/chaos/run --help"))?;
    let mut arguments = Arguments {
        name,
        scenario,
        seconds: 60,
        seed: rand::random(),
        is_secure: false,
    };
    while let Some(flag) = words.next() {
        if flag == "--secure" {
            if !matches!(arguments.scenario, Scenario::Fault(scenario) if scenario.needs().is_empty())
            {
                return Err("--secure needs a scenario without requirements; see --help".to_owned());
            }
            arguments.is_secure = true;
            continue;
        }
        let value = words.next().unwrap_or_default();
        let field = match flag.as_str() {
            "--seconds" => &mut arguments.seconds,
            "--seed" => &mut arguments.seed,
            _ => {
                return Err(format!(
                    "unknown option {flag}; use --seconds, --seed or --secure"
                ));
            }
        };
        let number = value.parse();
        *field = number.map_err(|_| format!("{flag}: expected an integer, got {value:?}"))?;
    }
    Ok(arguments)
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(why) => {
            eprintln!("scripts/chaos: {why}");
            return ExitCode::from(2);
        }
    };
    let name = arguments.name;
    let secure = if arguments.is_secure { " --secure" } else { "" };
    println!(
        "REPRODUCE WITH: scripts/chaos/{name} --seconds {} --seed {}{secure}",
        arguments.seconds, arguments.seed
    );
    println!("system load before: {}", load_average());
    let options = ChaosOptions {
        rounds_min: 1,
        duration: Duration::from_secs(arguments.seconds),
        seed: arguments.seed,
    };
    match arguments.scenario {
        Scenario::Fault(scenario) if arguments.is_secure => {
            finish(&secure_chaos(scenario, options).await)
        }
        Scenario::Fault(scenario) => finish(&chaos(scenario, options).await),
        Scenario::Network(scenario) => finish(&scenario.run(options).await),
    }
}

fn finish(report: &ChaosReport<impl Display>) -> ExitCode {
    println!("{report}");
    println!("system load after: {}", load_average());
    if report.holds() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
