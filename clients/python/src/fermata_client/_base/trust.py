"""The CAs that verify the nodes."""

import contextlib
import functools
import ssl
from pathlib import Path


class Trust:
    def __init__(self, file: Path | None) -> None:
        """Raises `OSError` if the file cannot be loaded."""
        self._file = file
        self._contents = self._read()
        self._context = ssl.create_default_context(cafile=file) if file else None

    def context(self) -> ssl.SSLContext:
        """Loads the system's roots only now, because a client without TLS never needs them."""
        return self._context or _system_context()

    def reread(self) -> None:
        """Replaces the context if the file has changed, as it does before the nodes get a new CA."""
        # The file may be in the middle of a rotation.
        with contextlib.suppress(OSError):
            contents = self._read()
            if contents and contents != self._contents:
                self._context, self._contents = ssl.create_default_context(cafile=self._file), contents

    def _read(self) -> bytes | None:
        # A pipe can be read only once.
        return self._file.read_bytes() if self._file and self._file.is_file() else None


@functools.cache
def _system_context() -> ssl.SSLContext:
    """Cached, because loading the system's roots takes tens of milliseconds."""
    return ssl.create_default_context()
