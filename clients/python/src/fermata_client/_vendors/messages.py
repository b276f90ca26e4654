"""What a preset sees of a request and a response, and what it returns."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal

from .._base.strict import strict

PERMANENT: Final = "permanent"
"""A refusal that waiting does not cure, such as a spend limit."""

Cost = Mapping[str, float]
Refusal = float | Literal["permanent"] | None


@strict
@dataclass(frozen=True)
class _Message:
    headers: Mapping[str, str]
    """Look names up in lower case."""
    body: bytes

    def json(self) -> Any:
        """The parsed body, or None if it is not JSON."""
        try:
            return json.loads(self.body)
        except (ValueError, RecursionError):
            return None


@strict
@dataclass(frozen=True)
class Request(_Message):
    """A request to the vendor. The body of a streamed upload is empty."""

    method: str
    url: str


@strict
@dataclass(frozen=True)
class Response(_Message):
    """A response from the vendor. Only errors and GraphQL responses have the start of their body."""

    status: int
