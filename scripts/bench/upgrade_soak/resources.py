"""Samples what each node uses, and checks that it levels off."""

import json
import os
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from .nodes import SoakCluster

SAMPLE_EVERY_S = 5
MIB = 1 << 20
# Memory rises with a node's first five or six snapshots, which the first two thirds must cover.
THIRD_MIN_S = 600
GROWTH_MAX = 1.1
# The log grows until it is truncated, so only the disk's peaks are comparable.
SUMMARIES: dict[str, Callable[[list[float]], float]] = {
    "memory MiB": median,
    "state MiB": median,
    "disk MiB": max,
    "open files": min,
}


@dataclass
class Sample:
    at: float
    node: int
    pid: int
    values: dict[str, float]


class Resources:
    def __init__(self, cluster: SoakCluster) -> None:
        self._cluster = cluster
        self._samples: list[Sample] = []

    def sample(self) -> None:
        for node, pid in self._cluster.pids().items():
            metrics = self._cluster.metrics(node)
            status = Path(f"/proc/{pid}/status").read_text().split()
            stores = (f'fermata_disk_used_bytes{{store="{store}"}}' for store in ("log", "state"))
            values = {
                "memory MiB": int(status[status.index("RssAnon:") + 1]) / 1024,
                "state MiB": metrics["fermata_memory_used_bytes"] / MIB,
                "disk MiB": sum(metrics.get(store, 0) for store in stores) / MIB,
                "open files": len(os.listdir(f"/proc/{pid}/fd")),
            }
            self._samples.append(Sample(time.time(), node, pid, values))
            with (self._cluster.directory / "resources.jsonl").open("a") as file:
                print(json.dumps(vars(self._samples[-1])), file=file)

    def check(self) -> Iterator[str]:
        """Compares each node's use in the last period with any node's highest use before it.

        A node's memory can rise by 10% at one snapshot, because sled evicts pages late and the
        allocator keeps freed ones. That happens to each node at a different time, whereas a leak
        in shared code also raises the node that uses the most.
        """
        third_s = (self._samples[-1].at - self._samples[0].at) / 3 if self._samples else 0
        if third_s < THIRD_MIN_S:
            print("NOT CHECKED: the run is too short to show that memory and disk level off")
            return
        print(f"resources in three periods of {third_s:.0f} s without a restart:")
        by_node = {
            node: [sample for sample in self._samples if sample.node == node]
            for node in self._cluster.nodes
        }
        for node, samples in by_node.items():
            if len({sample.pid for sample in samples}) > 1:
                yield f"node {node} restarted, which could hide a leak"
        for name in SUMMARIES:
            thirds = {node: summarize_thirds(samples, name) for node, samples in by_node.items()}
            earlier = max(max(first, second) for first, second, _ in thirds.values())
            for node, (first, second, last) in thirds.items():
                line = f"node {node}, {name}: {first:.1f}, {second:.1f}, {last:.1f}"
                print(f"  {line}")
                if last > GROWTH_MAX * earlier:
                    yield f"still growing: {line}"


def summarize_thirds(samples: list[Sample], name: str) -> list[float]:
    values, size = [sample.values[name] for sample in samples], len(samples) // 3
    return [SUMMARIES[name](values[i * size :][:size]) for i in range(3)]
