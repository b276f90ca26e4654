"""Sends the children of an attempt whose handler has succeeded, before its completion."""

import asyncio
from collections.abc import Iterator

from .._call import Call, encode_with, path
from .._errors import Unavailable
from .._sender import Sender
from .ledger import Key

PART_CHILDREN_MAX = 1000
# Proxies commonly limit a body to 1 MiB.
PART_BYTES_MAX = 512 * 1024
PAUSE_S = 0.25


async def upload(sender: Sender, epoch: int, key: Key, children: list[bytes]) -> None:
    """Goes on through any outage until it is cancelled, and raises if the cluster rejects a part."""
    job, attempt = key
    for offset, part in _parts(children):
        body = encode_with({"attempt": attempt, "offset": offset}, "children", b"[%b]" % b",".join(part))
        call = Call("POST", path("jobs", job, "children"), body, has_empty_response=True)
        # The attempt belongs to this cluster, and not to one that replaces it.
        call.epoch, call.may_be_applied = epoch, True
        while not await _send(sender, call):  # noqa: ASYNC110
            await asyncio.sleep(PAUSE_S)


async def _send(sender: Sender, call: Call) -> bool:
    try:
        await sender.send(call)
    except Unavailable:
        return False
    return True


def _parts(children: list[bytes]) -> Iterator[tuple[int, list[bytes]]]:
    """Each with the number of children before it."""
    start = size = 0
    for index, child in enumerate(children):
        is_full = index - start == PART_CHILDREN_MAX or size + len(child) > PART_BYTES_MAX
        if is_full and index > start:
            yield start, children[start:index]
            start, size = index, 0
        size += len(child)
    yield start, children[start:]
