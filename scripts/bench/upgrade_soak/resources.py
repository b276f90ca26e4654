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
# Each third of the samples must cover a truncation of the log.
THIRD_MIN_S = 270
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
        """The first third is the warm-up after the restarts."""
        third_s = (self._samples[-1].at - self._samples[0].at) / 3 if self._samples else 0
        if third_s < THIRD_MIN_S:
            print("NOT CHECKED: the run is too short to show that memory and disk level off")
            return
        print(f"resources in three periods of {third_s:.0f} s without a restart:")
        for node in self._cluster.nodes:
            samples = [sample for sample in self._samples if sample.node == node]
            if len({sample.pid for sample in samples}) > 1:
                yield f"node {node} restarted, which could hide a leak"
            for name, summarize in SUMMARIES.items():
                values, size = [sample.values[name] for sample in samples], len(samples) // 3
                first, second, last = (summarize(values[i * size :][:size]) for i in range(3))
                line = f"node {node}, {name}: {first:.1f}, {second:.1f}, {last:.1f}"
                print(f"  {line}")
                if last > GROWTH_MAX * max(first, second):
                    yield f"still growing: {line}"
