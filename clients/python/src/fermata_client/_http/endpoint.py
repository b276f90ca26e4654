"""The parts of a node's URL that a connection and a request need."""

import functools
import ipaddress
import re
from typing import NamedTuple
from urllib.parse import urlsplit

# A URL that needs no IDNA, percent-encoding or removal of dot segments.
_PLAIN_URL = re.compile(r"https?://(?:[\w.-]+|(\[[0-9a-f:]+\]))(?::[1-9]\d*)?(?:/[\w-]+)*", re.ASCII)


class Endpoint(NamedTuple):
    is_tls: bool
    host: str
    port: int
    authority: str
    """The value of `Host`, which omits a default port."""
    prefix: str


@functools.lru_cache(maxsize=128)
def endpoint_of(node: str) -> Endpoint:
    return _split(node) or _normalize(node)


def _split(node: str) -> Endpoint | None:
    """Returns None for a URL that httpx2 may encode or reject."""
    if not (plain := _PLAIN_URL.fullmatch(node)):
        return None
    try:
        url = urlsplit(node)
        host, is_tls = url.hostname or "", url.scheme == "https"
        port = url.port or _default_port(is_tls)
        if plain[1]:
            ipaddress.IPv6Address(host)
        elif host.replace(".", "").isdigit():
            ipaddress.IPv4Address(host)
    except ValueError:
        return None
    authority = url.netloc.lower().removesuffix(f":{_default_port(is_tls)}")
    return Endpoint(is_tls, host, port, authority, url.path)


def _normalize(node: str) -> Endpoint:
    # Importing it takes longer than the rest of this package, and few URLs need it.
    import httpx2

    url = httpx2.URL(node)
    is_tls, prefix = url.scheme == "https", url.raw_path.decode().rstrip("/")
    port = url.port or _default_port(is_tls)
    return Endpoint(is_tls, url.raw_host.decode(), port, url.netloc.decode(), prefix)


def _default_port(is_tls: bool) -> int:
    return 443 if is_tls else 80
