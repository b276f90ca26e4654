"""Formats help texts as Markdown."""

import re
from collections.abc import Iterable, Sequence


def escape(text: str) -> str:
    """Joins lines, and escapes markup outside of code spans."""
    pieces = " ".join(text.split()).split("`")
    pieces[::2] = [re.sub(r"([*<])", r"\\\1", piece) for piece in pieces[::2]]
    return "`".join(pieces)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        escaped = (escape(cell).replace("|", r"\|") for cell in cells)
        return f"| {' | '.join(escaped)} |"

    return "\n".join([line(header), "|---" * len(header) + "|", *map(line, rows)])
