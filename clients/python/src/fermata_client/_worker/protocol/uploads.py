"""Sends the children of an attempt whose handler has succeeded, before its completion."""

from ..._http.call import Call, encode_with, parts, path
from ..._http.sender import Sender
from .orders import Key


async def upload(sender: Sender, epoch: int, key: Key, children: list[bytes]) -> None:
    """Goes on through any outage until it is cancelled, and raises if the cluster rejects a part."""
    job, attempt = key
    for offset, part in parts(children):
        body = encode_with({"attempt": attempt, "offset": offset}, "children", b"[%b]" % b",".join(part))
        call = Call("POST", path("jobs", job, "children"), body, has_empty_response=True)
        # The attempt belongs to this cluster, and not to one that replaces it.
        call.epoch, call.may_be_applied = epoch, True
        await sender.persist(call)
