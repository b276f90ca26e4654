"""Amounts and limits in words, for errors and warnings."""

from .costs import MONEY
from .json import Json


def format_amount(count: int, unit: str) -> str:
    """Money is truncated to cents from $1, as in the cluster's messages."""
    if unit != MONEY:
        return f"{count} {unit}"
    dollars, micros = divmod(count, 10**6)
    decimals = f"{micros:06}"[: 2 if dollars else 6].rstrip("0")
    return f"${dollars:,}.{decimals:0<2}" if decimals else f"${dollars:,}"


def rate_name(gate: Json) -> str:
    """Only the rates of quotas have names."""
    return gate.get("name") or f"the {gate.get('unit', 'requests')} rate"
