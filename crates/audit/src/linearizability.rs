//! A linearizability checker for the operations on one pool.
//!
//! A history is linearizable if each operation can be assigned an instant between its request and
//! its response, such that the sequential model ([`crate::rate_model`]) gives the recorded
//! responses in that order. An operation without a response may take effect at any time after it
//! was sent, or never.
//!
//! The search is depth-first and visits each state once. An operation may come next if it was sent
//! before the earliest response of all remaining operations.
//!
//! Responses may also carry a log index, which must be at least that of every response received
//! before the request was sent. That check is not bounded.
//!
//! # Caveats
//!
//! - A search that exceeds [`STEPS_MAX`] counts as undecided, not as a violation. A few hundred
//!   operations from a few concurrent clients stay far below it.
//! - The clients' clocks must agree, as they do on one machine.

use std::collections::HashSet;

use crate::rate_model::{Answer, Answered, Ask, Event, Operation, State};

/// Maximum number of states that one search visits.
pub const STEPS_MAX: usize = 200_000;

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists.
    NotLinearizable {
        /// The length of the longest valid prefix.
        ordered: usize,
        /// An operation that could not follow that prefix.
        stuck: Operation,
    },
    /// The search reached its limit.
    Undecided,
}

/// An operation prepared for the search.
struct Step<'a> {
    operation: &'a Operation,
    event: Event,
    /// The position and time of the earliest response among this and all later operations.
    first_response: Option<(usize, i64)>,
}

impl Step<'_> {
    fn answer(&self) -> Option<Answer> {
        self.operation.answer.map(|answered| answered.answer)
    }

    fn answered_us(&self) -> Option<i64> {
        self.operation.answer.map(|answered| answered.at_us)
    }
}

/// A search state: the operations applied so far, and the resulting pool.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    /// All earlier operations are applied, except those in `pending`.
    next: usize,
    /// Earlier operations that are not applied yet.
    pending: Vec<usize>,
    state: State,
}

/// Searches for an order of the operations on one pool.
pub(crate) fn search(rate: u64, operations: &[&Operation]) -> Verdict {
    let steps = steps(operations);
    let first = Node {
        next: 0,
        pending: Vec::new(),
        state: State::default(),
    };
    let mut best = (0, 0);
    let mut known = HashSet::from([first.clone()]);
    let mut frontier = vec![first];
    while let Some(node) = frontier.pop() {
        let until = first_response(&steps, &node);
        let done = node.next - node.pending.len();
        match until {
            None => return Verdict::Linearizable,
            Some((stuck, _)) if done >= best.0 => best = (done, stuck),
            Some(_) => {}
        }
        for successor in successors(rate, &steps, &node, until.map(|(_, us)| us)) {
            if known.len() >= STEPS_MAX {
                return Verdict::Undecided;
            }
            if known.insert(successor.clone()) {
                frontier.push(successor);
            }
        }
    }
    Verdict::NotLinearizable {
        ordered: best.0,
        stuck: steps[best.1].operation.clone(),
    }
}

/// Sorts the operations by send time and numbers their jobs.
fn steps<'a>(operations: &[&'a Operation]) -> Vec<Step<'a>> {
    let mut sorted = operations.to_vec();
    sorted.sort_by_key(|operation| operation.sent_us);
    let mut jobs: Vec<&str> = Vec::new();
    let mut steps = Vec::with_capacity(sorted.len());
    for operation in sorted {
        let mut number = |job: &'a str| {
            let known = jobs.iter().position(|other| *other == job);
            let position = known.unwrap_or_else(|| {
                jobs.push(job);
                jobs.len() - 1
            });
            u32::try_from(position).unwrap_or(u32::MAX)
        };
        let event = match &operation.ask {
            Ask::Launch(job) => Event::Submit(number(job)),
            Ask::Confirm(job) => Event::Confirm(number(job)),
            Ask::Cancel(job) => Event::Cancel(number(job)),
            Ask::Reset => Event::Reset,
            Ask::Count => Event::Count,
        };
        steps.push(Step {
            operation,
            event,
            first_response: None,
        });
    }
    let mut first = None;
    for (position, step) in steps.iter_mut().enumerate().rev() {
        let own = step.answered_us().map(|us| (position, us));
        first = [own, first].into_iter().flatten().min_by_key(|(_, us)| *us);
        step.first_response = first;
    }
    steps
}

/// The position and time of the earliest response among the unapplied operations, if any.
fn first_response(steps: &[Step<'_>], node: &Node) -> Option<(usize, i64)> {
    let pending = node.pending.iter();
    let pending = pending.filter_map(|&position| Some((position, steps[position].answered_us()?)));
    let unsent = steps.get(node.next).and_then(|step| step.first_response);
    pending
        .chain(unsent)
        .min_by_key(|(_, answered_us)| *answered_us)
}

/// The states that can follow: by an operation sent up to `until_us`, or by a requeue.
fn successors(rate: u64, steps: &[Step<'_>], node: &Node, until_us: Option<i64>) -> Vec<Node> {
    let mut successors = Vec::new();
    for job in node.state.requeue_candidates() {
        if let Some(state) = node.state.after(rate, Event::Requeue(job), None) {
            successors.push(Node {
                state,
                ..node.clone()
            });
        }
    }
    let sent_count = steps[node.next..]
        .iter()
        .take_while(|step| until_us.is_none_or(|us| step.operation.sent_us <= us));
    let sent_count = node.next + sent_count.count();
    let candidates: Vec<usize> = node
        .pending
        .iter()
        .copied()
        .chain(node.next..sent_count)
        .collect();
    // The search pops from the end. Trying the earliest request first usually succeeds.
    for &position in candidates.iter().rev() {
        let step = &steps[position];
        if let Some(state) = node.state.after(rate, step.event, step.answer()) {
            let next = node.next.max(position + 1);
            let skipped = node.next..next;
            let pending = node.pending.iter().copied().chain(skipped);
            successors.push(Node {
                next,
                pending: pending.filter(|other| *other != position).collect(),
                state,
            });
        }
    }
    successors
}

/// The responses with a lower log index than one received before their request was sent.
pub(crate) fn stale_responses<'a>(operations: &[&'a Operation]) -> Vec<(&'a Operation, u64)> {
    let indexed = |operation: &&'a Operation| {
        let Answered { at_us, index, .. } = operation.answer?;
        Some((at_us, index?))
    };
    let mut answered: Vec<(i64, u64)> = operations.iter().filter_map(indexed).collect();
    answered.sort_unstable();
    let mut sent = operations.to_vec();
    sent.sort_by_key(|operation| operation.sent_us);
    let mut answered = answered.into_iter().peekable();
    let mut highest = 0;
    let mut stale = Vec::new();
    for operation in sent {
        while let Some((_, index)) = answered.next_if(|(at_us, _)| *at_us < operation.sent_us) {
            highest = highest.max(index);
        }
        if indexed(&operation).is_some_and(|(_, index)| index < highest) {
            stale.push((operation, highest));
        }
    }
    stale
}
