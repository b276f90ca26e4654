//! Parses quotas, takes and the attributes that go with them (S62–S89).

use super::parse::{Error, instant, limit, list, object, optional_text, priority, style, text};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::{LimitKind, Style};
use fermata_pool::named_quota::{
    Length, Period, Quota, QuotaRate, QuotaUse, UNIT_DEFAULT, ZoneCalendar,
};
use fermata_pool::quota::{Cost, Take, Throttle};
use serde_json::{Value, json};

fn period(value: &Value) -> Result<Period, Error> {
    let mut periods = [Period::Day, Period::Week, Period::Month].into_iter();
    let found = periods.find(|period| *value == period.word());
    found.ok_or_else(|| format!("unknown period {value}"))
}

fn time_zone(value: &Value) -> &str {
    value["time_zone"].as_str().unwrap_or("UTC")
}

fn rate(value: &Value) -> Result<QuotaRate, Error> {
    let length = match value["per_seconds"].as_u64() {
        Some(per_seconds) => Length::Seconds {
            per_seconds,
            style: style(&value["style"])?.unwrap_or(Style::Sliding),
            burst: value["burst"].as_u64(),
        },
        None => Length::Period {
            period: period(&value["period"])?,
            time_zone: time_zone(value).into(),
        },
    };
    let unit = value["unit"].as_str().unwrap_or(UNIT_DEFAULT);
    let count = value["count"].as_u64().ok_or("a rate without count")?;
    Ok(QuotaRate::new(unit, count, length))
}

pub(crate) fn calendar(value: &Value) -> Result<ZoneCalendar, Error> {
    let boundaries = list(&value["boundaries"]).map(instant);
    Ok(ZoneCalendar::new(
        time_zone(value),
        period(&value["period"])?,
        boundaries.collect::<Result<_, _>>()?,
    ))
}

pub(crate) fn put_quota(value: &Value) -> Result<Command, Error> {
    let rates = |of: &Value| list(&of["rates"]).map(rate).collect::<Result<Vec<_>, _>>();
    let mut quota = Box::new(Quota::new(&text(&value["name"])?));
    quota.max = value["max"].as_u64();
    quota.queue = value["queue"].as_u64().unwrap_or(quota.queue);
    quota.rates = rates(value)?;
    let per_tenant = &value["per_tenant"];
    quota.per_tenant.max = per_tenant["max"].as_u64();
    quota.per_tenant.queue = per_tenant["queue"].as_u64();
    quota.per_tenant.rates = rates(per_tenant)?;
    quota.reserve_percent = value["reserve_percent"].as_u64().unwrap_or(0);
    let calendars = list(&value["calendars"]).map(calendar);
    Ok(Command::PutQuota {
        quota,
        if_revision: value["if_revision"].as_u64(),
        calendars: calendars.collect::<Result<_, _>>()?,
    })
}

fn costs(value: &Value) -> Result<Vec<Cost>, Error> {
    let cost = |(window, amount): (&String, &Value)| {
        Ok(Cost {
            window: window.as_str().into(),
            amount: amount.as_u64().ok_or("a cost is not a number")?,
        })
    };
    match value {
        Value::Null => Ok(Vec::new()),
        costs => object(costs)?.iter().map(cost).collect(),
    }
}

/// A take from a quota, or a charge to it.
pub(crate) fn use_quota(value: &Value, is_charge: bool) -> Result<Command, Error> {
    let mut request = Box::new(QuotaUse::new(&text(&value["quota"])?));
    request.id = optional_text(&value["id"])?;
    request.costs = costs(&value["cost"])?;
    request.tenant = value["tenant"].as_str().map(Into::into);
    request.priority = priority(&value["priority"])?.unwrap_or(0);
    request.timeout_s = value["timeout_s"].as_u64().unwrap_or(0);
    request.is_charge = is_charge;
    Ok(Command::UseQuota(request))
}

/// A take from a bucket: the fields of a `rate` limit, and a cost.
pub(crate) fn take_bucket(value: &Value) -> Result<Command, Error> {
    let mut fields = object(value)?.clone();
    fields.insert("type".into(), json!("rate"));
    let LimitKind::Rate(limit) = limit(&Value::Object(fields))?.kind else {
        return Err(format!("{value} is not a rate limit"));
    };
    let cost = value["cost"].as_u64().unwrap_or(1);
    Ok(Command::Take(Box::new(Take { limit, cost })))
}

/// The attributes of a submission, completion, event or worker.
pub(crate) fn attributes(value: &Value) -> Result<Vec<Attribute>, Error> {
    let costs = costs(&value["cost"])?;
    let mut attributes = Vec::from_iter((!costs.is_empty()).then_some(Attribute::Costs(costs)));
    let tenant = value["tenant"].as_str();
    attributes.extend(tenant.map(|it| Attribute::Tenant(it.into())));
    if let Some(retry_after_s) = value["throttled"]["retry_after_s"].as_u64() {
        attributes.push(Attribute::Throttle(Throttle {
            retry_after_s,
            window: optional_text(&value["throttled"]["window"])?,
        }));
    }
    let flags = [
        ("interrupted", Attribute::Interrupted),
        ("self_registered", Attribute::SelfRegistered),
        ("confirm", Attribute::Confirm),
    ];
    let set = flags.into_iter().filter(|(key, _)| value[key] == true);
    attributes.extend(set.map(|(_, attribute)| attribute));
    let timeout_s = value["queue_timeout_s"].as_u64();
    attributes.extend(timeout_s.map(Attribute::QueueTimeout));
    Ok(attributes)
}
