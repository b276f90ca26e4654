//! No start exceeds a rate of requests, and only a reset returns what a monthly budget has spent
//! (S82, S124, S126, S131).

use fermata_pool::command::Command;

use super::readings::Step;
use crate::commands::family::{self, PARENT};

pub(super) fn check(step: &Step) -> Result<(), String> {
    check_rates(step)?;
    check_budget(step)
}

fn check_rates(step: &Step) -> Result<(), String> {
    let is_charge = |it: &Command| matches!(it, Command::UseQuota(request) if request.is_charge);
    // A charge or a lower limit may follow the start.
    if step.limit_changes() > 0 || step.commands.iter().any(is_charge) {
        return Ok(());
    }
    for (scope, _, after) in step.scopes() {
        if let Some(start) = step.starts.iter().find(|start| start.is_in(scope))
            && let Some(rate) = after.requests.values().find(|it| it.used > it.limit)
        {
            return Err(format!("{} started beyond {rate:?}", start.job));
        }
    }
    Ok(())
}

fn check_budget(step: &Step) -> Result<(), String> {
    let budget = family::budget();
    let used = [&step.before, &step.after].map(|readings| {
        let rates = &readings.get(&(PARENT, None))?.requests;
        Some(rates.get(&budget.name())?.used)
    });
    let [Some(before), Some(after)] = used else {
        return Ok(());
    };
    let resets = |command: &Command| match command {
        Command::ResetAll => true,
        Command::ResetQuota(reset) => {
            *reset.quota == *PARENT && reset.tenant.is_none() && reset.covers(&budget)
        }
        _ => false,
    };
    let is_reset = step.commands.iter().any(resets);
    let starts = step.starts.len() as u64;
    let least = if is_reset { 0 } else { before + starts };
    let most = if is_reset { starts } else { least };
    // A charge, a counted take or a take under an idempotency key adds more than `starts` shows.
    let is_take = |command: &Command| matches!(command, Command::UseQuota(_));
    if after < least || after > most && !step.commands.iter().any(is_take) {
        let commands = &step.commands;
        return Err(format!(
            "the budget went from {before} to {after} with {starts} starts and {commands:?}"
        ));
    }
    Ok(())
}
