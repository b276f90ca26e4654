"""The order of starts in a cluster."""

from dataclasses import dataclass

from .._base.strict import strict


@strict
@dataclass(frozen=True, order=True)
class FencingToken:
    """Higher for each later start in the cluster. Compare tokens, not their `INDEX.ORDINAL` strings."""

    index: int
    ordinal: int

    def __str__(self) -> str:
        return f"{self.index}.{self.ordinal}"
