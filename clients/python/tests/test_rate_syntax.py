"""The rates that the CLI and both clients read alike."""

import json
from pathlib import Path

import pytest

from fermata_client._rates import parse_rates

CASES = json.loads((Path(__file__).parents[2] / "tests/rates.json").read_text())


@pytest.mark.parametrize(("text", "fields"), CASES["valid"].items())
def test_valid_rate(text, fields):
    assert parse_rates(text)[0].items() >= fields.items()


@pytest.mark.parametrize("text", CASES["invalid"])
def test_invalid_rate(text):
    with pytest.raises(ValueError, match="rate"):
        parse_rates(text)
