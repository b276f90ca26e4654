"""Connection settings, from arguments or the CLI's environment variables."""

import contextlib
import ipaddress
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from ._base.enclosing import parse_levels
from ._base.rates import parse_duration
from ._base.trust import Trust

FilePath = str | os.PathLike[str]

URL_DEFAULT = "http://127.0.0.1:7400"
PORT_DEFAULT = 7400


class Portable(NamedTuple):
    """What a pickled client holds: its arguments, but no secret from a file or the environment."""

    url: str | Sequence[str] | None
    api_key: str | None
    api_key_file: str | None
    ca_cert: str | None
    fail_open: bool
    unavailable_timeout: float | None
    fallback_url: str
    """For a process without `FERMATA_URL`, which must not use the default port instead."""

    def load(self) -> "Config":
        environment = {**os.environ, "FERMATA_URL": os.environ.get("FERMATA_URL") or self.fallback_url}
        return Config(*self[:-1], environment)


class QuotaKey(NamedTuple):
    """Identifies a quota across clients, because modules often create one each."""

    urls: frozenset[str]
    name: str

    def matches(self, other: "QuotaKey") -> bool:
        """One common URL is enough, because clients may list different nodes of a cluster."""
        return self.name == other.name and not self.urls.isdisjoint(other.urls)


class Config:
    def __init__(
        self,
        url: str | Sequence[str] | None,
        api_key: str | None,
        api_key_file: FilePath | None,
        ca_cert: FilePath | None,
        fail_open: bool,
        unavailable_timeout: float | None,
        environment: Mapping[str, str],
    ) -> None:
        def variable(name: str) -> str | None:
            return environment.get(f"FERMATA_{name}") or None

        self.portable = Portable(
            url,
            api_key,
            os.path.abspath(api_key_file) if api_key_file else None,
            os.path.abspath(ca_cert) if ca_cert else None,
            fail_open,
            unavailable_timeout,
            variable("URL") or URL_DEFAULT,
        )
        if api_key is None:
            api_key_file = api_key_file or variable("API_KEY_FILE")
            api_key = variable("API_KEY")
        self._key_file = Path(api_key_file) if api_key_file else None
        self.key = _read_key(self._key_file) if self._key_file else api_key and _checked_key(api_key)

        ca_cert = ca_cert or variable("CA_CERT")
        try:
            self.trust = Trust(Path(ca_cert).absolute() if ca_cert else None)
        except OSError as error:
            raise ValueError(f"ca_cert: cannot load {ca_cert}: {error}") from error

        if url is None:
            url = variable("URL") or URL_DEFAULT
        urls = url.split(",") if isinstance(url, str) else url
        self.urls = [complete_url(it.strip(), bool(self.key), bool(ca_cert)) for it in urls]
        if not self.urls:
            raise ValueError("url: expected at least one URL")
        if any(it.startswith("https:") for it in self.urls):
            # Otherwise the first connection would load the roots, and block the background loop meanwhile.
            self.trust.context()

        if unavailable_timeout is None:
            unavailable_timeout = parse_duration(variable("DEADLINE_S") or "10", "FERMATA_DEADLINE_S")
        if not unavailable_timeout > 0:
            raise ValueError(f"unavailable_timeout: expected more than 0 seconds, got {unavailable_timeout}")
        self.unavailable_timeout = unavailable_timeout
        self.fail_open = fail_open
        self.enclosing = parse_levels(variable("ENCLOSING"))

    def quota_key(self, quota: str) -> QuotaKey:
        return QuotaKey(frozenset(self.urls), quota)

    def for_test_node(self, url: str) -> "Config":
        """Keeps the caller's options, but no credentials and nothing from the environment."""
        return Config(url, None, None, None, self.fail_open, self.portable.unavailable_timeout, {})

    def reread_key(self) -> None:
        # A pipe cannot be read again, and a file may be in the middle of a rotation.
        if self._key_file and self._key_file.is_file():
            with contextlib.suppress(ValueError):
                self.key = _read_key(self._key_file)


def _read_key(file: Path) -> str:
    try:
        return _checked_key(file.read_text(encoding="utf-8-sig", errors="replace"))
    except OSError as error:
        raise ValueError(f"api_key_file: cannot read {file}: {error.strerror}") from error


def _checked_key(key: str) -> str:
    key = key.strip()
    if not (key and key.isascii() and key.isprintable()):
        raise ValueError("API key: expected one line of printable ASCII")
    return key


def complete_url(url: str, has_key: bool, has_ca: bool) -> str:
    """Adds a scheme and port to `HOST[:PORT]`. The guess never exposes a key on the network."""
    try:
        parts = urlsplit(url if "://" in url else f"//{url}")
        port = parts.port
    except ValueError as error:
        raise ValueError(f"url: {error}") from error
    is_plain = url.isprintable() and not set(url) & set("@?# ")
    if not (is_plain and parts.hostname and parts.scheme in ("", "http", "https")):
        raise ValueError("url: expected [http[s]://]HOST[:PORT][/PREFIX]")
    if parts.scheme:
        return parts.geturl().rstrip("/")
    scheme = "https" if has_ca or (has_key and not _is_local(parts.hostname)) else "http"
    authority = parts.netloc if port else f"{parts.netloc}:{PORT_DEFAULT}"
    return f"{scheme}://{authority}{parts.path}".rstrip("/")


def _is_local(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
