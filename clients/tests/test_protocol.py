"""Both clients have the constants of docs/development/client-protocol.md."""

import re
from fractions import Fraction
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/development/client-protocol.md").read_text()
PYTHON = ROOT / "clients/python/src/fermata_client"
TYPESCRIPT = ROOT / "clients/typescript/src"

# Each client's file, and the constant's name or the code around its value `{}`.
SOURCES = {
    "Response timeout": ("_http/call RESPONSE_TIMEOUT_S", "http/retries RESPONSE_MS"),
    "Unavailable timeout": ('_config "DEADLINE_S") or "{}"', 'config "DEADLINE_S") ?? "{}"'),
    "First pause": ("_http/retries self._pause = {}", "http/retries PAUSE_MS_MIN"),
    "Longest pause": ("_http/retries min(self._pause * 2, {})", "http/retries PAUSE_MS_MAX"),
    "Hint cooldown": ("_http/nodes HINT_COOLDOWN_S", "http/nodes HINT_COOLDOWN_MS"),
    "Silence penalty": ("_http/nodes SILENCE_PENALTY_S", "http/nodes SILENT_COOLDOWN_MS"),
    "Successor delay": ("_http/request ASK_AFTER_S", "http/sender ASK_AFTER_MS"),
    "Successor interval": ("_http/request ASK_INTERVAL_S", "http/sender ASK_INTERVAL_MS"),
    "Successor timeout": ("_http/request ASK_TIMEOUT_S", "http/sender ASK_TIMEOUT_MS"),
    "Probe delay": ("_http/request CHECK_AFTER_S", "http/sender PROBE_AFTER_MS"),
    "Probe interval": ("_http/request CHECK_INTERVAL_S", "http/sender PROBE_INTERVAL_MS"),
    "Probe timeout": ("_http/request CHECK_TIMEOUT_S", "http/sender PROBE_TIMEOUT_MS"),
    "Replacement delay": ("_http/nodes REPLACED_AFTER_S", "http/nodes REPLACED_AFTER_MS"),
    "Outage pause": ("_http/sender PROBE_S", "http/outage PROBE_PAUSE_MS"),
    "Idle limit": ("_http/connections IDLE_S", "http/connection IDLE_MS"),
    "Handover time": ("_http/direct HANDOVER_S", "http/direct HANDOVER_MS"),
    "Batches in flight": ("_http/batch IN_FLIGHT_MAX", "http/batch BATCHES_MAX"),
    "Slow batch": ("_http/batch SLOW_AFTER_S", "http/batch SLOW_AFTER_MS"),
    "Lists of takes in flight": (
        "_cluster/take_lists LISTS_IN_FLIGHT_MAX",
        "cluster/take-lists LISTS_IN_FLIGHT_MAX",
    ),
    "Linger": ("_cluster/take_lists LINGER_S", "cluster/take-lists LINGER_MS"),
    "Takes in a list": (
        "_cluster/take_lists LIST_TAKES_MAX",
        "cluster/take-requests LIST_TAKES_MAX",
    ),
    "Batch size": ("_http/batch ITEMS_MAX", "http/batch ITEMS_MAX"),
    "Default lease": ("_base/options lease: int = {}", "quota LEASE_MS_DEFAULT"),
    "Usable share": ("_quotas/lease USABLE_SHARE", "cluster/renewals USABLE_SHARE"),
    "Release wait": ("_quotas/lease RELEASE_WAIT_S", "background/release RELEASE_WAIT_MS"),
    "Withdrawal wait": ("_quotas/lease WITHDRAWAL_WAIT_S", "base/deadlines WITHDRAWAL_WAIT_MS"),
    "Exit wait": ("_cluster/__init__ CLOSE_WAIT_S", "cluster/thread EXIT_WAIT_MS"),
    "Longest poll": ("_http/watch HOLD_S", "http/watch WAIT_MS"),
    "Shortest poll": ("_http/watch POLL_MIN_S", "http/watch POLL_MS_MIN"),
    "Watch changes": ("_http/watch CHANGES_MAX", "http/watch CHANGES_MAX"),
    "First waiters": ("_cluster/line GROUPS_MAX", "cluster/line FIRST_MAX"),
    "Further waiters": ("_cluster/line FURTHER_WAITERS_MAX", "cluster/line FURTHER_MAX"),
    "Widening": ("_cluster/line WIDENING", "cluster/line WIDENING_PER_GRANT"),
    "Queue retry": ("_cluster/line RETRY_S", "cluster/line RETRY_INTERVAL_MS"),
    "Longest take": ("_quotas/takes TIMEOUT_MAX_S", "quotas/takes WAIT_S_MAX"),
    "Long wait": ("_cluster/long_waits WARN_AFTER_S", "cluster/long-waits LONG_WAIT_MS"),
    "Warning interval": (
        "_cluster/long_waits WARN_INTERVAL_S",
        "cluster/long-waits WARNING_INTERVAL_MS",
    ),
    "Fail-open interval": (
        "_cluster/__init__ FAIL_OPEN_WARNING_INTERVAL_S",
        "cluster/session FAIL_OPEN_WARNING_INTERVAL_MS",
    ),
    "Rejection time": ("_cluster/declared REJECTION_S", "cluster/declared REJECTION_MS"),
    "Results in a poll": (
        "_worker/protocol/ledger COMPLETIONS_MAX",
        "worker/protocol/ledger COMPLETIONS_MAX",
    ),
    "Quiet time": ("_worker/protocol/polls QUIET_S", "worker/protocol/polls QUIET_MS"),
    "Slow report": ("_worker/protocol/polls SLOW_REPORT_S", "worker/protocol/polls SLOW_REPORT_MS"),
    "Child window": (
        "_worker/handlers/child_processes WINDOW_S",
        "base/handler-messages CHILD_WINDOW_MS",
    ),
    "Blocked time": (
        "_worker/protocol/admission BLOCKED_S",
        "worker/protocol/admission BLOCKED_MS",
    ),
    "Confirmation step": (
        "_worker/protocol/admission JOBS_PER_WIDENING",
        "worker/protocol/admission JOBS_PER_WIDENING",
    ),
    "Exit margin": ("_worker/protocol/lease EXIT_MARGIN_S", "worker/protocol/lease EXIT_MARGIN_MS"),
}


def number(text: str, is_ms: bool) -> Fraction:
    """Parses a number such as `1,000` or `5 / 6`. Times are returned in seconds."""
    return Fraction(re.sub(r"[ ,_]", "", text)) / (1000 if is_ms else 1)


def documented() -> dict[str, Fraction]:
    rows = re.findall(r"^\| (.+?) \| (.+?)( m?s)? \|", PAGE.split("## Constants")[1], re.M)
    return {name: number(value, unit == " ms") for name, value, unit in rows[1:]}


def in_source(directory: Path, suffix: str, source: str) -> Fraction:
    file, code = source.split(" ", 1)
    value = r"(\d[\d_.]*(?: / \d+)?)"
    if "{}" in code:
        pattern = value.join(map(re.escape, code.split("{}")))
    else:
        pattern = rf"\b{code} = {value};?$"
    found = re.findall(pattern, (directory / (file + suffix)).read_text(), re.M)
    assert len(found) == 1, f"{file}{suffix} has {len(found)} matches of {code!r}"
    return number(found[0], "_MS" in code)


def test_table_has_every_constant():
    assert set(documented()) == set(SOURCES)
    mentioned = re.findall(r"(?<!\*)\*([a-z ]+)\*(?!\*)", PAGE)
    assert {name.capitalize() for name in mentioned} - {"Italics"} <= set(SOURCES)


@pytest.mark.parametrize("name", SOURCES)
def test_clients_have_the_documented_value(name):
    python, typescript = SOURCES[name]
    assert in_source(PYTHON, ".py", python) == documented()[name]
    assert in_source(TYPESCRIPT, ".ts", typescript) == documented()[name]
