"""Formats the samples as Markdown."""

import statistics

from .measurements import Sample
from .rows import Row

HEADER = """\
| Work | Nodes | 0.8.0 | New | Ratio | Target | Peer, and the ratio to it | Caller's CPU, µs a call |
|---|---|---|---|---|---|---|---|"""
PEER_TITLES = {"celery": "Celery", "dramatiq": "Dramatiq", "bullmq": "BullMQ", "bullmq-replicated": "replicated BullMQ"}


def median(samples: list[Sample]) -> str:
    value = statistics.median(sample.value for sample in samples)
    return f"{value:,.0f}" if value >= 10 else f"{value:.2f}"


def ratio(new: list[Sample], other: list[Sample]) -> str:
    ratios = [ours.value / theirs.value for ours, theirs in zip(new, other, strict=True)]
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def line(row: Row, nodes: int, old: list[Sample], new: list[Sample], peers: dict[str, list[Sample]]) -> str:
    peers = {PEER_TITLES.get(name, name): samples for name, samples in peers.items()}
    cpu = [
        f"{title} {statistics.median(times):,.0f}"
        for title, samples in ({"0.8.0": old, "new": new} | peers).items()
        if (times := [sample.caller_cpu_us for sample in samples if sample.caller_cpu_us is not None])
    ]
    against_peers = [f"{title} {median(samples)}: {ratio(new, samples)}" for title, samples in peers.items()]
    target = row.target if nodes == 3 else ""
    builds = [median(old), median(new), ratio(new, old)] if old else ["", median(new), ""]
    cells = [row.title, str(nodes), *builds, target]
    return f"| {' | '.join([*cells, '; '.join(against_peers), '; '.join(cpu)])} |"
