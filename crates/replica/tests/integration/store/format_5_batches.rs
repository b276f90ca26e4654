//! Pins the batches of format 5, and the receipt of one that passed in part.

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, PermitBatch, TakeBatch, Term};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, QuotaRate, QuotaUse};
use fermata_pool::outcome::{Outcome, Refusal};
use fermata_pool::quota::Cost;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};
use super::format_5_parents::{permit, put};

#[test]
fn outcomes_of_a_batch_are_restored() {
    let costs = |amount| {
        vec![Cost {
            window: "tokens".into(),
            amount,
        }]
    };
    let length = Length::Seconds {
        per_seconds: 60,
        style: Style::Fixed,
        burst: None,
    };
    let mut take = QuotaUse::new("llm");
    (take.id, take.costs) = (Some("t".into()), costs(1));
    let mut batch = Box::new(TakeBatch::new(take.clone()));
    for (tenant, amount) in [(Some("a"), 7), (None, 6)] {
        (take.tenant, take.costs) = (tenant.map(Into::into), costs(amount));
        batch.push(&take);
    }
    let mut commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 5 },
        put("llm", |quota| {
            quota.rates = vec![QuotaRate::new("tokens", 10, length)];
        }),
    ];
    commands.extend(["a", "b"].map(|id| {
        permit(
            id,
            "llm",
            &[Attribute::Costs(costs(2)), Attribute::Tenant(id.into())],
        )
    }));
    commands.push(Command::TakeBatch(batch));
    let mut entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_000)),
        commands: PermitBatch::combine(commands),
    };
    let (mut state, bytes) = (
        ClusterState::new(),
        fixture_of(5, "entry-batches", &encode_entry(&entry).unwrap()),
    );
    state.apply(1, &decode_entry(&bytes).unwrap());
    let mut state = restored_fixture(5, "snapshot-batches", state);

    entry.commands.drain(..4);
    let repeat = vec![Outcome::Refused(Refusal::RateLimited), Outcome::Done];
    assert_eq!(state.apply(2, &entry).outcomes, Ok(repeat));
}
