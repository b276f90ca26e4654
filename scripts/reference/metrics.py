"""Lists the metrics that nodes serve.

A scrape omits metrics without samples, so the scraped names must equal those that the
source declares.
"""

import re
import shutil
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from .cluster import TIMEOUT_S, Cluster
from .markdown import table

# The first argument of a call that takes a help text next, or that adds a metric.
DECLARATION = re.compile(
    r'\w\(\s*"(\w+)",\s*(?:"[^"]* |help)|(?:gauge|counter|histogram)s?\(\s*"(\w+)"'
)


@dataclass
class Metric:
    type: str
    help: str
    labels: list[str]


def declared(root: Path) -> dict[str, str]:
    """Maps the name of each metric to its part of the page."""
    server = root / "crates/server/src"
    names = {}
    for path in [server / "state/metrics.rs", *server.glob("telemetry/metrics/**/*.rs")]:
        scope = "cluster" if path.stem == "jobs" else "node"
        for match in DECLARATION.finditer(path.read_text(encoding="utf-8")):
            name = (match[1] or match[2]).removeprefix("fermata_")
            names[f"fermata_{name}"] = "pool" if name.startswith("pool_") else scope
    return names


def parse(scrape: str) -> dict[str, Metric]:
    families = re.findall(r"# HELP (\w+) (.*)\n# TYPE \1 (\w+)\n(.*)", scrape)
    return {
        name: Metric(kind, text, re.findall(r'[{,](?!le=)(\w+)="', sample))
        for name, text, kind, sample in families
    }


def create_samples(cluster: Cluster) -> None:
    """Uses up a budget, ends two jobs, and hides pools from anonymous scrapes."""
    cluster.run("quota set budget --max 1 --rate 1/month")
    cluster.run(f"exec --quota budget -- {shutil.which('false')}", exit_code=1)
    cluster.run("event set nightly")
    cluster.run(f"exec --event nightly -- {shutil.which('true')}")
    cluster.run("key create team --isolated --quota budget")


def scrape_all(cluster: Cluster, names: set[str]) -> dict[str, Metric]:
    found: dict[str, Metric] = {}
    deadline = time.monotonic() + TIMEOUT_S
    while missing := sorted(names - found.keys()):
        if time.monotonic() > deadline:
            sys.exit(f"FAILED: no samples of {missing}; extend create_samples in {__file__}")
        time.sleep(0.2)
        found |= parse(cluster.get("/metrics", anonymous=True))
        # Either node may be the leader.
        for node in (1, 2):
            found |= parse(cluster.get("/metrics", node=node))
    return found


def parts(cluster: Cluster, root: Path) -> dict[str, str]:
    scopes = declared(root)
    create_samples(cluster)
    rows: dict[str, list[list[str]]] = {}
    for name, metric in sorted(scrape_all(cluster, set(scopes)).items()):
        part = scopes.get(name)
        if part is None:
            sys.exit(f"FAILED: {__file__} does not find the declaration of {name}")
        labels = "{" + ",".join(metric.labels) + "}" if metric.labels else ""
        rows.setdefault(part, []).append([f"`{name}{labels}`", metric.type, metric.help])
    return {part: table(["Metric", "Type", "Meaning"], rows[part]) for part in rows}
