"""Compares the cluster's reports and budgets with the callers' records."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from .load import COST_MAX, Call
from .nodes import SoakCluster
from .quotas import CAPPED, CHILDREN, PARENT, PAYING, STRANDED_EVENT, TRIAL, Quotas

UNITS = ("requests", "tokens")
DENIED = ("denied", "rate_limited", "concurrency_limited", "no_server", "cluster_full")
OUTCOMES = ("granted", "succeeded", "server_lost", "unknown", *DENIED)
UNKNOWN_SHARE_MAX = 0.002

# A quota, a tenant and a unit.
Account = tuple[str, str, str]
Totals = Counter[Account]


def possible_costs(call: Call, runs: Counter[str]) -> set[int | None]:
    """The tokens that the call may have been charged. None means that it never started."""
    if call.outcome in ("granted", "succeeded"):
        return {call.actual}
    if call.outcome in DENIED:
        return {None}
    costs: set[int | None] = {call.estimate}
    if call.outcome != "server_lost":
        costs.add(call.actual)
    if not runs[call.id]:
        costs.add(None)
    return costs


def possible_totals(calls: list[Call], runs: Counter[str]) -> dict[Account, set[int]]:
    totals: dict[Account, set[int]] = defaultdict(lambda: {0})
    for call in calls:
        costs = possible_costs(call, runs)
        requests, tokens = {int(cost is not None) for cost in costs}, {cost or 0 for cost in costs}
        for unit, amounts in zip(UNITS, (requests, tokens), strict=True):
            account = (call.quota, call.tenant, unit)
            totals[account] = {total + amount for total in totals[account] for amount in amounts}
    return totals


def mismatches(calls: list[Call], runs: Counter[str], reported: Totals) -> Iterator[str]:
    possible = possible_totals(calls, runs)
    for account in sorted(possible.keys() | reported.keys()):
        if reported[account] not in possible[account]:
            recorded = " or ".join(map(str, sorted(possible[account])))
            yield f"{'/'.join(account)}: reported {reported[account]}, recorded {recorded}"


def check_calls(calls: list[Call], runs: Counter[str]) -> Iterator[str]:
    for kind in sorted({call.kind for call in calls}):
        print(f"{kind}: {dict(Counter(call.outcome for call in calls if call.kind == kind))}")
    for call in calls:
        allowed = [1] if call.outcome == "succeeded" else [0] if call.outcome in DENIED else [0, 1]
        if runs[call.id] not in allowed:
            yield f"job {call.id} ran {runs[call.id]} times, and ended as {call.outcome}"
        if call.outcome not in OUTCOMES:
            yield f"unexpected outcome: {call}"
    unknown = sum(len(possible_costs(call, runs)) > 1 for call in calls)
    print(f"{len(calls)} calls, {unknown} with an unknown outcome; {runs.total()} runs of jobs")
    if unknown > UNKNOWN_SHARE_MAX * len(calls):
        yield f"more than {UNKNOWN_SHARE_MAX:.1%} of the calls have an unknown outcome"


def check_job_variants(calls: list[Call], runs: Counter[str]) -> Iterator[str]:
    jobs = [call for call in calls if call.kind == "job"]
    succeeded = Counter((job.event, job.action) for job in jobs if job.outcome == "succeeded")
    print(f"jobs that succeeded, by event and action: {dict(succeeded)}")
    for event, action in sorted({(job.event, job.action) for job in jobs}):
        has_worker = event != STRANDED_EVENT
        if (succeeded[event, action] > 0) != has_worker:
            yield f"{succeeded[event, action]} jobs of {event} succeeded after {action}"
    yield from (f"the replaced job {id} ran" for id in runs if id.startswith("replaced-"))


class Accounts:
    """Checks the children's reports against the records, and all other figures against those."""

    def __init__(self, cluster: SoakCluster) -> None:
        self._cluster = cluster
        self._spending = cluster.read(f"usage {PARENT} --by quota")
        query = f"month={self._spending['month']}&by=tenant&limit=1000"
        self._reports = {
            quota: cluster.api("GET", f"/v1/usage/cap:{quota}?{query}")
            for quota in (PARENT, *CHILDREN)
        }
        self._reported: Totals = Counter()
        for quota in CHILDREN:
            for row in self._reports[quota]["tenants"]:
                for unit, amount in row["units"].items():
                    self._reported[quota, row["tenant"], unit] = amount

    def check_records(self, calls: list[Call], runs: Counter[str]) -> Iterator[str]:
        possible = possible_totals(calls, runs)
        exact = {account for account, totals in possible.items() if len(totals) == 1}
        print(f"{len(possible)} totals by quota, tenant and unit; {len(exact)} are known exactly")
        found = list(mismatches(calls, runs, self._reported))
        yield from found
        granted = (call for call in calls if call.outcome == "granted")
        chosen = next(call for call in granted if (call.quota, call.tenant, "tokens") in exact)
        falsified = [replace(c, actual=c.actual + 1) if c is chosen else c for c in calls]
        if noticed := set(mismatches(falsified, runs, self._reported)) - set(found):
            print(f"a record that is falsified by one token fails, as it must: {noticed.pop()}")
        else:
            yield "the comparison missed a falsified record"

    def check_reports(self) -> Iterator[str]:
        by_quota = {row["quota"]: row for row in self._spending["quotas"]}
        by_quota[PARENT] = self._spending["total"]
        for quota, report in self._reports.items():
            print(f"{quota} reports {report['total']['units']}")
            if report.get("incomplete"):
                yield f"the report of {quota} is incomplete: {report['incomplete']}"
            yield from self._compare("the month's total", report["total"], quota)
            yield from self._compare("the report by quota", by_quota[quota], quota)
            for step in ("minute", "hour"):
                history = self._cluster.read(f"usage {quota} --since 23h --step {step}")
                yield from self._compare(f"the history by {step}", history["total"], quota)
        rows = {row["tenant"]: row for row in self._reports[PARENT]["tenants"]}
        for tenant in PAYING + TRIAL:
            yield from self._compare(f"the row of {tenant}", rows.get(tenant, {}), PARENT, tenant)

    def check_budgets(self, quotas: Quotas) -> Iterator[str]:
        for quota in self._reports:
            yield from self._check_budget(self._cluster.usage(quota), quota, None)
            for tenant in PAYING + TRIAL:
                status = self._cluster.api("GET", f"/v1/quotas/{quota}/tenants/{tenant}")
                yield from self._check_budget(status, quota, tenant)
        left = {name: quotas.trial_budget - self._sum("tokens", PARENT, name) for name in TRIAL}
        spent = sum(tokens < COST_MAX for tokens in left.values())
        left[CAPPED] = quotas.capped_budget - self._sum("tokens", CAPPED, None)
        print(f"{spent} tenants spent their budgets, and {CAPPED} has {left[CAPPED]} tokens left")
        yield from (f"{name} overspent by {-tokens}" for name, tokens in left.items() if tokens < 0)
        if not spent:
            yield "no tenant's budget ran out"

    def _check_budget(self, status: Any, quota: str, tenant: str | None) -> Iterator[str]:
        (budget,) = (
            limit
            for limit in status["limits"]
            if (limit["name"], limit["quota"], limit.get("tenant"))
            == ("tokens/month", quota, tenant)
        )
        used, reported = budget["used"], self._sum("tokens", quota, tenant)
        if used != reported or used > budget["limit"]:
            yield f"budget {budget['window']}: {used} of {budget['limit']}, reported {reported}"

    def _compare(self, what: str, row: Any, quota: str, tenant: str | None = None) -> Iterator[str]:
        for unit in UNITS:
            found, expected = row.get("units", {}).get(unit, 0), self._sum(unit, quota, tenant)
            if found != expected:
                yield f"{quota}: {what} has {found} {unit} instead of {expected}"

    def _sum(self, unit: str, quota: str, tenant: str | None) -> int:
        children = CHILDREN if quota == PARENT else [quota]
        tenants = [tenant] if tenant else PAYING + TRIAL
        return sum(self._reported[child, name, unit] for child in children for name in tenants)
