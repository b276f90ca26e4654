"""What a handler logs, and its progress.

An attempt's output is one stream of UTF-8, of which only the end is kept. An offset counts its bytes from 0.
"""

import abc
import codecs
import os
from typing import Any

from .._base import green

KEPT_BYTES_MAX = 256 * 1024
# While the buffers of a worker exceed their budget, one that is written keeps less.
BUDGET_BYTES = 256 * 1024 * 1024
KEPT_OVER_BUDGET_BYTES_MAX = 16 * 1024


def _lock() -> Any:
    """A real lock also with gevent. It is reentrant, because a finalizer or a signal handler may log."""
    return green.original("_thread", "RLock")()


def decode(offset: int, data: bytes | bytearray) -> tuple[int, str]:
    """Omits a partial character at either end of a part of a stream. Returns the offset of the text too."""
    skipped = 0
    while skipped < len(data) and data[skipped] & 0xC0 == 0x80:
        skipped += 1
    return offset + skipped, codecs.utf_8_decode(data[skipped:], "ignore")[0]


class Output(abc.ABC):
    """Any thread may use it."""

    def __init__(self) -> None:
        self._lock = _lock()
        self._is_closed = False
        self._pid = os.getpid()

    def write(self, data: bytes) -> None:
        # A forked child may have inherited the lock while another thread held it.
        if self._pid == os.getpid():
            with self._lock:
                if not self._is_closed:
                    self._append(data)

    def set_progress(self, done: int, total: int) -> None:
        if self._pid == os.getpid():
            with self._lock:
                if not self._is_closed:
                    self._store_progress(done, total)

    def close(self) -> None:
        """Ignores what the handler's threads write from now on."""
        with self._lock:
            self._is_closed = True

    @abc.abstractmethod
    def end(self) -> int:
        """The offset of the next byte."""

    @abc.abstractmethod
    def read(self, offset: int, bytes_max: int = KEPT_BYTES_MAX) -> tuple[int, str]:
        """The newest text from `offset` on, and where it begins."""

    @abc.abstractmethod
    def progress(self) -> tuple[int, int] | None:
        """The last `done` and `total`."""

    @abc.abstractmethod
    def _append(self, data: bytes) -> None: ...

    @abc.abstractmethod
    def _store_progress(self, done: int, total: int) -> None: ...


class Budget:
    """Counts the bytes in the buffers of a worker."""

    def __init__(self) -> None:
        self.used_bytes = 0
        self._lock = _lock()

    def add(self, size: int) -> None:
        with self._lock:
            self.used_bytes += size


class OutputBuffer(Output):
    """Keeps the output in this process."""

    def __init__(self) -> None:
        super().__init__()
        self.budget: Budget | None = None
        """Set before the first write."""
        self._data = bytearray()
        self._end = 0
        self._progress: tuple[int, int] | None = None

    def end(self) -> int:
        return self._end

    def read(self, offset: int, bytes_max: int = KEPT_BYTES_MAX) -> tuple[int, str]:
        with self._lock:
            size = max(0, min(self._end - offset, bytes_max, len(self._data)))
            start, data = self._end - size, self._data[len(self._data) - size :]
        return decode(start, data)

    def progress(self) -> tuple[int, int] | None:
        return self._progress

    def copy_from(self, other: Output) -> None:
        """Fills an empty buffer, with the same offsets."""
        self._end, text = other.read(0)
        self._append(text.encode())

    def add_cause(self, cause: str) -> None:
        """Appends why the attempt has ended, on a new line, even after `close`."""
        with self._lock:
            separator = b"\n" if self._data and not self._data.endswith(b"\n") else b""
            self._append(b"%b%b\n" % (separator, cause.encode(errors="replace")))

    def release(self) -> None:
        """Frees the memory of a closed buffer, to which the application may still refer through its job."""
        with self._lock:
            if self.budget:
                self.budget.add(-len(self._data))
            self._data = bytearray()

    def _append(self, data: bytes) -> None:
        is_over_budget = self.budget and self.budget.used_bytes > BUDGET_BYTES
        kept = KEPT_OVER_BUDGET_BYTES_MAX if is_over_budget else KEPT_BYTES_MAX
        size_before = len(self._data)
        self._data += data[-kept:]
        self._end += len(data)
        del self._data[:-kept]
        if self.budget and (growth := len(self._data) - size_before):
            self.budget.add(growth)

    def _store_progress(self, done: int, total: int) -> None:
        self._progress = done, total
