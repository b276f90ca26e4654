"""Sends the children of an attempt whose handler has succeeded, before its completion."""

import asyncio

from .._call import Call, encode_with, parts, path
from .._errors import Unavailable
from .._sender import Sender
from .ledger import Key

PAUSE_S = 0.25


async def upload(sender: Sender, epoch: int, key: Key, children: list[bytes]) -> None:
    """Goes on through any outage until it is cancelled, and raises if the cluster rejects a part."""
    job, attempt = key
    for offset, part in parts(children):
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
