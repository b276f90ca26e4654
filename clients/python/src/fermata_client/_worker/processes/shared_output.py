"""The output and progress of a job that runs in a child process, in memory that its worker shares.

Writing sends no message, so it costs the worker nothing, and what was written outlasts a killed child.
The two processes share no lock, because a child can be killed while it holds one.
"""

import mmap
import os
import tempfile

from ..._context.output import KEPT_BYTES_MAX, Output, decode

# The most that is written before the end moves. The ring has that much spare room, so a write in progress
# never touches the bytes that are kept.
PIECE_BYTES_MAX = 16 * 1024
RING_BYTES = KEPT_BYTES_MAX + PIECE_BYTES_MAX

# The integers that follow the ring.
_END, _DONE, _TOTAL = range(3)
OUTPUT_BYTES = RING_BYTES + 3 * 8
_NO_PROGRESS = -1


def create_file(size: int) -> int:
    """Returns a descriptor for the worker and its children to map. Only the pages in use take memory."""
    if hasattr(os, "memfd_create"):
        fd = os.memfd_create("fermata")
    else:
        fd, name = tempfile.mkstemp()
        os.unlink(name)
    os.ftruncate(fd, size)
    return fd


def map_file(fd: int) -> memoryview:
    """Closes the descriptor."""
    try:
        return memoryview(mmap.mmap(fd, 0))
    finally:
        os.close(fd)


class SharedOutput(Output):
    """The child writes, through a new object for each attempt, and the worker reads."""

    def __init__(self, memory: memoryview) -> None:
        super().__init__()
        self._ring, self._header = memory[:RING_BYTES], memory[RING_BYTES:].cast("q")

    def reset(self) -> None:
        """The worker calls it before it gives the child a job."""
        self._header[_END], self._header[_TOTAL] = 0, _NO_PROGRESS

    def end(self) -> int:
        return self._header[_END]

    def read(self, offset: int, bytes_max: int = KEPT_BYTES_MAX) -> tuple[int, str]:
        end = self.end()
        size = max(0, min(end - offset, bytes_max, KEPT_BYTES_MAX))
        start = end - size
        index = start % RING_BYTES
        data = bytes(self._ring[index : index + size])
        data += self._ring[: size - len(data)]
        overwritten = max(0, self.end() - KEPT_BYTES_MAX - start)
        return decode(start + overwritten, data[overwritten:])

    def progress(self) -> tuple[int, int] | None:
        """A `done` that is one call newer than its `total` is harmless."""
        total = self._header[_TOTAL]
        return None if total == _NO_PROGRESS else (self._header[_DONE], total)

    def _append(self, data: bytes) -> None:
        written, end = 0, self._header[_END]
        while written < len(data):
            index = end % RING_BYTES
            size = min(len(data) - written, PIECE_BYTES_MAX, RING_BYTES - index)
            self._ring[index : index + size] = data[written : written + size]
            written += size
            self._header[_END] = end = end + size

    def _store_progress(self, done: int, total: int) -> None:
        self._header[_DONE], self._header[_TOTAL] = done, total
