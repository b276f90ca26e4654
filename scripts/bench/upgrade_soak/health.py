"""Checks of the cluster's state and logs after the load has ended."""

from collections.abc import Iterator
from contextlib import suppress
from signal import SIGTERM

from harness.wait import wait_for

from .nodes import NODES, SoakCluster
from .quotas import CHILDREN, PARENT

# Shorter than a lease, whose expiry would hide a permit that a client failed to release.
RELEASE_TIMEOUT_S = 10


def check_slots(cluster: SoakCluster) -> list[str]:
    def leaks() -> list[str]:
        usages = {quota: cluster.usage(quota) for quota in (PARENT, *CHILDREN)}
        return [
            f"{quota} still has {usage['running']} running and {usage['queued']} queued"
            for quota, usage in usages.items()
            if usage["running"] or usage["queued"]
        ]

    with suppress(TimeoutError):
        wait_for(lambda: not leaks(), "idle quotas", RELEASE_TIMEOUT_S)
    return leaks()


def check_invariants(cluster: SoakCluster) -> None:
    for node in NODES:
        violations = cluster.metrics(node)["fermata_invariant_violations_total"]
        assert not violations, f"node {node} counts {violations:.0f} invariant violations"


def check_logs(cluster: SoakCluster, faults: list[tuple[str, str]]) -> Iterator[str]:
    """An error is expected only during a fault, whose start and end are RFC 3339 times."""
    for log in sorted(cluster.directory.glob("*.log")):
        for line in log.read_text().splitlines():
            is_in_fault = any(start <= line <= end for start, end in faults)
            if "panicked" in line or (" ERROR " in line and not is_in_fault):
                if log.name.endswith(".released.log"):
                    print(f"the old release logged: {line}")
                else:
                    yield f"{log.name}: {line}"


def stop_and_inspect(cluster: SoakCluster) -> None:
    print(cluster.run("cluster health --strict").strip())
    check_invariants(cluster)
    for node in NODES:
        cluster.stop_nodes(SIGTERM, node)
    for node in NODES:
        result = cluster.cli("inspect", str(cluster.directory / f"n{node}"))
        assert result.returncode == 0, f"node {node} is damaged: {result.stdout}{result.stderr}"
