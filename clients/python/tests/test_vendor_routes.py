"""Every endpoint of the installed SDKs has a rule in vendors.json."""

import importlib.util
import re
from pathlib import Path

import pytest

from fermata_client._quotas.vendor_rules import RULES, route_kind

# Other methods never run a model.
POST = re.compile(r'self\._post\(\s*(?:path_template\(\s*)?f?"([^"?]+)')


def endpoints(sdk):
    """The path of each POST."""
    found = set()
    for file in (Path(importlib.util.find_spec(sdk).origin).parent / "resources").rglob("*.py"):
        source = file.read_text()
        paths = POST.findall(source)
        assert len(paths) == source.count("self._post("), f"{file} has a POST in an unknown form"
        found.update(re.sub(r"\{\w+\}", "ID", path) for path in paths)
    return found


@pytest.mark.parametrize(
    ("sdk", "generating"),
    [
        ("openai", {"/chat/completions", "/completions", "/responses", "/responses/compact"}),
        ("anthropic", {"/v1/messages"}),
    ],
)
def test_every_endpoint_is_classified(sdk, generating):
    kinds = {path: route_kind(RULES["vendors"][sdk], path) for path in endpoints(sdk)}
    assert [path for path, kind in kinds.items() if kind is None] == []
    assert {path for path, kind in kinds.items() if kind == "generates"} == generating
