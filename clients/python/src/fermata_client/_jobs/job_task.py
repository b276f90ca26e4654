"""What a job needs of the task that it belongs to."""

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

CreateEvent = Callable[[], Awaitable[None]]
"""Creates the task's event, if no worker has yet."""


class ValueCodec(Protocol):
    def dump_value(self, value: object) -> Any: ...

    def load_value(self, value: object) -> Any: ...


class JobTask(Protocol):
    @property
    def signature(self) -> ValueCodec: ...
    @property
    def retry_on(self) -> tuple[type[BaseException], ...] | None: ...
