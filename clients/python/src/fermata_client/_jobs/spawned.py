"""Collects the children of an attempt, which its worker sends once the handler has succeeded."""

import contextlib
import json
import os
from collections.abc import Iterator, Mapping

from .._base.json import present
from .._base.options import DURATION_MAX_S, NO_TENANT, Duration, Options, delay_seconds
from .._base.params import check_params
from .._context.defaults import in_context
from .._http.call import encode

CHILDREN_MAX = 100_000
PARAMS_BYTES_MAX = 64 * 1024


class Spawned:
    def __init__(self) -> None:
        self.children: list[bytes] = []
        self.error: BaseException | None = None
        """The first that `spawn` has raised. It fails the attempt, even if the handler catches it."""
        self._is_closed = False
        self._pid = os.getpid()

    def add(self, child: bytes) -> None:
        if self._pid != os.getpid():
            raise RuntimeError("a forked process cannot spawn; call spawn in the handler's own process")
        if len(self.children) >= CHILDREN_MAX:
            raise ValueError(f"a job can spawn at most {CHILDREN_MAX:,} children")
        self.children.append(child)
        # Checked last, so that a call on another thread either raises or is seen by `close`.
        if self._is_closed:
            raise RuntimeError("cannot spawn after the handler has returned")

    @contextlib.contextmanager
    def noting_error(self) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            if self.error is None:
                self.error = error
            raise

    def close(self) -> list[bytes]:
        self._is_closed = True
        children, self.children = self.children, []
        return children.copy()


def without_delay(child: bytes) -> bytes:
    return encode({name: value for name, value in json.loads(child).items() if name != "delay_s"})


def encode_child(
    event: str,
    params: object,
    tenant: str | None,
    cost: Mapping[str, float] | None,
    priority: int | None,
    delay: Duration | None,
) -> bytes:
    """Encodes it at once, because the handler may go on to change the params."""
    if not (isinstance(event, str) and event):
        raise TypeError(f"event: expected the ID of an event, got {event!r}")
    options = in_context(Options("", cost, tenant, priority))
    if options.tenant is NO_TENANT:
        raise ValueError(
            "tenant: a child cannot have NO_TENANT; without a tenant, it has its event's or its parent's"
        )
    delay_s = 0 if delay is None else delay_seconds(delay)
    if delay_s > DURATION_MAX_S:
        raise ValueError(f"delay: expected at most 366 days, got {delay!r}")
    check_params(params)
    fields = present(event=event, params=params, tenant=options.tenant, priority=options.priority)
    child = encode(fields | present(cost=options.cost or None, delay_s=delay_s or None))
    if len(child) > PARAMS_BYTES_MAX and (size := len(encode(params))) > PARAMS_BYTES_MAX:
        raise ValueError(f"params: expected up to {PARAMS_BYTES_MAX} bytes of JSON, got {size}")
    return child
