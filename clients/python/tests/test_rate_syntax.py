"""The rates that the CLI and both clients read alike."""

import json
from pathlib import Path

import pytest

from fermata_client._base.rates import parse_rates
from fermata_client._vendors.metered_cost import format_dollars

CASES = json.loads((Path(__file__).parents[2] / "tests/rates.json").read_text())


@pytest.mark.parametrize(("text", "fields"), (CASES["valid"] | CASES["valid_money"]).items())
def test_valid_rate(text, fields):
    assert parse_rates(text)[0].items() >= fields.items()


@pytest.mark.parametrize("text", CASES["invalid"])
def test_invalid_rate(text):
    with pytest.raises(ValueError, match="rate"):
        parse_rates(text)


@pytest.mark.parametrize(("text", "advice"), CASES["invalid_money"].items())
def test_invalid_money_says_what_to_write(text, advice):
    with pytest.raises(ValueError, match=advice):
        parse_rates(text)


@pytest.mark.parametrize(("text", "count"), CASES["dollars"].items())
def test_money_is_shown_as_dollars(text, count):
    assert format_dollars(count) == text
