"""Chooses the node for each request: the reported leader, or else the node that failed longest ago.

An advertised URL may be unreachable from here, so it gets requests only once it has responded to a probe.
"""

import math
import random
from collections.abc import Callable, Mapping

from .._base.runtime import now
from .._config import complete_url

MEMBERS_MAX = 64
# Followers forward requests, so ignoring a hint to a node that just failed costs little.
HINT_COOLDOWN_S = 10
# A silent node costs a timeout for each attempt, so the others get several turns first.
SILENCE_PENALTY_S = 5
# How long our cluster gets to respond once a seed has named another.
REPLACED_AFTER_S = 5


class Nodes:
    def __init__(self, seeds: list[str], probe: Callable[[str], None]) -> None:
        self.seeds = set(seeds)
        self.cluster_id: str | None = None
        self.epoch = 0
        """How many times the cluster was replaced."""
        self._foreign_since = math.inf
        self._probe = probe
        self._proven: set[str] = set()
        self._failed_at = dict.fromkeys(random.sample(seeds, len(seeds)), -math.inf)
        self.current = next(iter(self._failed_at))
        self._members = ""
        self.term = 0
        """The latest term that `follow` has seen."""
        self._requires_tls = any(url.startswith("https:") for url in seeds)

    def failed(self, url: str, is_silent: bool) -> None:
        if url in self._failed_at:
            self._failed_at[url] = now() + SILENCE_PENALTY_S * is_silent
        self._proven.discard(url)
        # A concurrent request may have moved on already.
        if url == self.current:
            self.current = min(self._usable(), key=self._failed_at.__getitem__)

    def responded(self, url: str) -> None:
        self._proven.add(url)

    def probe_others(self) -> None:
        """Prepares for a request that may need another node."""
        for url in self._failed_at.keys() - self.seeds - self._proven:
            self._probe(url)

    def after(self, url: str) -> str:
        """The usable node that follows `url`, which is `url` itself if there is no other."""
        usable = self._usable()
        return usable[(usable.index(url) + 1) % len(usable) if url in usable else 0]

    def _usable(self) -> list[str]:
        return [it for it in self._failed_at if it in self.seeds or it in self._proven]

    def adopt(self, url: str, named: str | None, unavailable_timeout: float) -> bool:
        """Records a response of another cluster. Returns true if that replaces ours."""
        if url not in self.seeds or named in (None, self.cluster_id):
            return False
        self._foreign_since = min(self._foreign_since, now())
        # The call that finds the replacement has time left to use it.
        if now() < self._foreign_since + min(REPLACED_AFTER_S, unavailable_timeout / 2):
            return False
        self.cluster_id, self.current, self.epoch = named, url, self.epoch + 1
        self.term, self._members, self._foreign_since = 0, "", math.inf
        self._failed_at, self._proven = dict.fromkeys(self.seeds, -math.inf), set()
        return True

    def is_ours(self, url: str, headers: Mapping[str, str]) -> bool:
        """Whether a response is from our cluster. A proxy in front of a seed may remove the header."""
        named = headers.get("fermata-cluster")
        return self.cluster_id in (None, named) or (named is None and url in self.seeds)

    def learn(self, url: str, headers: Mapping[str, str]) -> None:
        self.cluster_id = self.cluster_id or headers.get("fermata-cluster")
        if "fermata-cluster" in headers:
            self._foreign_since = math.inf
        self._proven.add(url)
        members = headers.get("fermata-members", self._members)
        if members != self._members or (url.startswith("https:") and not self._requires_tls):
            self._members = members
            self._requires_tls |= url.startswith("https:")
            # Advertised URLs may be unreachable from here, so the seeds always stay.
            seeds = [it for it in self._failed_at if it in self.seeds]
            advertised = filter(None, map(self._advertised, members.split(",")[:MEMBERS_MAX]))
            self._failed_at = {it: self._failed_at.get(it, -math.inf) for it in (*seeds, *advertised)}
            self._proven &= self._failed_at.keys()
        self._prefer(self._advertised(headers.get("fermata-leader", "")))

    def others(self, url: str) -> list[str]:
        """The other nodes, except those that were just silent."""
        return [it for it, failed_at in self._failed_at.items() if it != url and failed_at <= now()]

    def follow(self, slow: str, witness: str, term: int, leader: str) -> bool:
        """Leaves a slow node, and returns true, if another names a different leader in a later term."""
        known, self.term = self.term, max(self.term, term)
        # The first term counts as later. At worst, that repeats one slow batch at the leader's own URL.
        if term <= known or self._advertised(leader) in (None, slow):
            return False
        self.failed(slow, is_silent=True)
        self.current = witness
        self._prefer(self._advertised(leader))
        return True

    def _prefer(self, leader: str | None) -> None:
        if leader and self._failed_at.setdefault(leader, -math.inf) < now() - HINT_COOLDOWN_S:
            if leader in self._proven:
                self.current = leader
            else:
                self._probe(leader)

    def _advertised(self, url: str) -> str | None:
        try:
            url = complete_url(url.strip(), has_key=True, has_ca=False)
        except ValueError:
            return None
        # A hint must never make the client send its key unencrypted.
        return url.replace("http://", "https://", 1) if self._requires_tls else url
