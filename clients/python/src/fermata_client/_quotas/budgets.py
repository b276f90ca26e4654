"""Builds the requests for credits, tenants' assignments and monthly reports."""

import re
import uuid
from collections.abc import Sequence
from urllib.parse import urlencode

from .._base.json import Json, present
from .._base.options import boolean, integer
from .._base.rates import Rates, parse_rates
from .._http.call import Call, path, segment

# The largest `limit` of a report. The cluster's default of 100 would cut an invoice short.
TENANTS_MAX = 20_000

_BUDGET = re.compile(r"(?:([a-z][a-z0-9_]*)/)?(day|week|month)")


def tenant_path(quota: str, tenant: str) -> str:
    return path("quotas", quota, f"tenants/{segment(tenant)}")


def credit(quota: str, rate: Rates, tenant: str | None, note: str | None, key: str | None) -> Call:
    rates = parse_rates(rate)
    is_budget = (each.get("period") and each.keys() <= {"unit", "count", "period"} for each in rates)
    if not (rates and all(is_budget)):
        raise ValueError(
            f"rate: expected [UNIT=]COUNT/day|week|month without options, such as 5usd/month, got {rate!r}"
        )
    if _text("idempotency_key", key) is not None and not re.fullmatch(r"[!-~]+", key or ""):
        raise ValueError(f"idempotency_key: expected visible ASCII characters without spaces, got {key!r}")
    body = present(rates=rates, tenant=_text("tenant", tenant), note=_text("note", note))
    # With a key, a retry after a lost response adds nothing.
    return Call("POST", path("quotas", quota, "credits"), body, key or str(uuid.uuid4()))


def clear_credits(quota: str, rate: str | Sequence[str], tenant: str | None) -> Call:
    names = [rate] if isinstance(rate, str) or not isinstance(rate, Sequence) or not rate else rate
    body = present(rates=[_budget(name) for name in names], tenant=_text("tenant", tenant))
    return Call("POST", path("quotas", quota, "credits/clear"), body)


def assign(quota: str, tenant: str, plan: str | None, starts_on: int | None, replace: bool) -> Call:
    body = present(plan=_text("plan", plan))
    if plan == "":
        raise ValueError("plan: expected the name of a plan, got ''; unassign_plan() removes a plan")
    if starts_on is not None:
        body["starts_on"] = integer("starts_on", starts_on)
        if not 1 <= starts_on <= 31:
            raise ValueError(f"starts_on: expected a day from 1 to 31, got {starts_on!r}")
    if not body:
        raise TypeError("assign: expected plan, starts_on or both")
    if boolean("replace", replace):
        body["replace"] = True
    return Call("PUT", tenant_path(quota, tenant), body)


def unassign_plan(quota: str, tenant: str) -> Call:
    return Call("PUT", tenant_path(quota, tenant), {"no_plan": True})


def usage(quota: str, month: str, by: str | None) -> Call:
    if not (isinstance(month, str) and re.fullmatch(r"[0-9]{4}-(0[1-9]|1[0-2])", month)):
        raise ValueError(f'month: expected a year and month, such as "2026-11", got {month!r}')
    if by not in (None, "tenant"):
        raise ValueError(f'by: expected "tenant" or None, got {by!r}')
    query = present(month=month, by=by, limit=by and TENANTS_MAX)
    return Call("GET", f"{path('usage', f'cap:{quota}')}?{urlencode(query)}")


def _budget(name: object) -> Json:
    if not (match := isinstance(name, str) and _BUDGET.fullmatch(name)):
        raise ValueError(f"rate: expected [UNIT/]day|week|month, such as microusd/month, got {name!r}")
    return {"unit": match[1] or "requests", "period": match[2]}


def _text(field: str, value: str | None) -> str | None:
    if not (value is None or isinstance(value, str)):
        raise TypeError(f"{field}: expected a string, got {value!r}")
    return value
