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
    "Response timeout": ("_call RESPONSE_TIMEOUT_S", "worker/retry RESPONSE_MS"),
    "Unavailable timeout": ('_config "DEADLINE_S") or "{}"', 'config "DEADLINE_S") ?? "{}"'),
    "First pause": ("_retries self._pause = {}", "worker/retry PAUSE_MS_MIN"),
    "Longest pause": ("_retries min(self._pause * 2, {})", "worker/retry PAUSE_MS_MAX"),
    "Hint cooldown": ("_nodes HINT_COOLDOWN_S", "worker/nodes HINT_COOLDOWN_MS"),
    "Silence penalty": ("_nodes SILENCE_PENALTY_S", "worker/nodes SILENT_COOLDOWN_MS"),
    "Successor delay": ("_http ASK_AFTER_S", "worker/sender ASK_AFTER_MS"),
    "Successor interval": ("_http ASK_INTERVAL_S", "worker/sender ASK_INTERVAL_MS"),
    "Successor timeout": ("_http ASK_TIMEOUT_S", "worker/sender ASK_TIMEOUT_MS"),
    "Probe delay": ("_http CHECK_AFTER_S", "worker/sender PROBE_AFTER_MS"),
    "Probe interval": ("_http CHECK_INTERVAL_S", "worker/sender PROBE_INTERVAL_MS"),
    "Probe timeout": ("_http CHECK_TIMEOUT_S", "worker/sender PROBE_TIMEOUT_MS"),
    "Replacement delay": ("_nodes REPLACED_AFTER_S", "worker/nodes REPLACED_AFTER_MS"),
    "Outage pause": ("_sender PROBE_S", "worker/outage PROBE_PAUSE_MS"),
    "Idle limit": ("_connections IDLE_S", "http/connection IDLE_MS"),
    "Handover time": ("_direct HANDOVER_S", "direct HANDOVER_MS"),
    "Batches in flight": ("_batch IN_FLIGHT_MAX", "worker/batcher BATCHES_MAX"),
    "Slow batch": ("_batch SLOW_AFTER_S", "worker/batcher SLOW_AFTER_MS"),
    "Lists of takes in flight": (
        "_take_lists LISTS_IN_FLIGHT_MAX",
        "worker/take-lists LISTS_IN_FLIGHT_MAX",
    ),
    "Linger": ("_take_lists LINGER_S", "worker/take-lists LINGER_MS"),
    "Takes in a list": ("_take_lists LIST_TAKES_MAX", "worker/take-requests LIST_TAKES_MAX"),
    "Batch size": ("_batch ITEMS_MAX", "worker/batcher ITEMS_MAX"),
    "Default lease": ("_options lease: int = {}", "quota LEASE_MS_DEFAULT"),
    "Usable share": ("_lease USABLE_SHARE", "worker/renewal USABLE_SHARE"),
    "Release wait": ("_lease RELEASE_WAIT_S", "worker/release RELEASE_WAIT_MS"),
    "Withdrawal wait": ("_lease WITHDRAWAL_WAIT_S", "worker/tasks WITHDRAWAL_WAIT_MS"),
    "Exit wait": ("_cluster CLOSE_WAIT_S", "thread EXIT_WAIT_MS"),
    "Longest poll": ("_watch HOLD_S", "worker/watch WAIT_MS"),
    "Shortest poll": ("_watch POLL_MIN_S", "worker/watch POLL_MS_MIN"),
    "Watch changes": ("_watch CHANGES_MAX", "worker/watch CHANGES_MAX"),
    "First waiters": ("_line GROUPS_MAX", "worker/line FIRST_MAX"),
    "Further waiters": ("_line FURTHER_WAITERS_MAX", "worker/line FURTHER_MAX"),
    "Widening": ("_line WIDENING", "worker/line WIDENING_PER_GRANT"),
    "Queue retry": ("_line RETRY_S", "worker/line RETRY_INTERVAL_MS"),
    "Longest take": ("_takes TIMEOUT_MAX_S", "worker/take WAIT_S_MAX"),
    "Long wait": ("_long_waits WARN_AFTER_S", "worker/long-waits LONG_WAIT_MS"),
    "Warning interval": ("_long_waits WARN_INTERVAL_S", "worker/long-waits WARNING_INTERVAL_MS"),
    "Fail-open interval": (
        "_cluster FAIL_OPEN_WARNING_INTERVAL_S",
        "session FAIL_OPEN_WARNING_INTERVAL_MS",
    ),
    "Rejection time": ("_declared REJECTION_S", "declared REJECTION_MS"),
    "Results in a poll": (
        "_worker/ledger COMPLETIONS_MAX",
        "worker/handlers/ledger COMPLETIONS_MAX",
    ),
    "Quiet time": ("_worker/polls QUIET_S", "worker/handlers/polls QUIET_MS"),
    "Slow report": ("_worker/polls SLOW_REPORT_S", "worker/handlers/polls SLOW_REPORT_MS"),
    "Child window": ("_worker/children WINDOW_S", "handlers/messages CHILD_WINDOW_MS"),
    "Blocked time": ("_worker/admission BLOCKED_S", "worker/handlers/admission BLOCKED_MS"),
    "Confirmation step": (
        "_worker/admission JOBS_PER_WIDENING",
        "worker/handlers/admission JOBS_PER_WIDENING",
    ),
    "Exit margin": ("_worker/polls EXIT_MARGIN_S", "worker/handlers/polls EXIT_MARGIN_MS"),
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
