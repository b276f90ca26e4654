"""A cluster that commits slowly is not reported as unreachable."""

import asyncio

import pytest

from fermata_client import Unavailable
from fermata_client._base.runtime import loop
from fermata_client._http import sender
from fermata_client._http.call import RESPONSE_TIMEOUT_S


def test_short_timeout_is_named_as_the_cause(node, quota, monkeypatch):
    # Removes the extra time that a short timeout gets for a failover.
    monkeypatch.setattr(sender, "FAILOVER_S", -RESPONSE_TIMEOUT_S)
    committed = asyncio.Event()

    async def commit(*_):
        await committed.wait()

    node.intercept_batch = commit
    with pytest.raises(Unavailable, match="the call's timeout ended before"):
        quota.acquire(timeout=0.1)
    loop().post(committed.set)
