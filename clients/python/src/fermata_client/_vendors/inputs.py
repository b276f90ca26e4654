"""Estimates the tokens of a request's input, without a tokenizer."""

import math
import re
from typing import Any

from .._quotas.vendor_rules import RULES, find

_RULES = RULES["inputs"]
_DATA_URL = re.compile(r"data:([\w.+/-]{1,100})(?:;[^,]{0,100})?;base64,")


def input_tokens(body: Any) -> int:
    tokens = 0.0
    fields: list[tuple[str, Any]] = [("", body)]
    while fields:
        key, value = fields.pop()
        if key in _RULES["opaque_keys"]:
            continue
        if isinstance(value, str):
            tokens += _string_tokens(key, value)
        elif isinstance(value, list):
            is_token_ids = key in _RULES["token_id_keys"] and value and type(value[0]) is int
            if is_token_ids:
                tokens += len(value)
            else:
                fields += ((key, item) for item in value)
        elif isinstance(value, dict):
            if (attachment := _attachment_tokens(value)) is not None:
                tokens += attachment
                continue
            fields += value.items()
            if key == "properties":
                # The names in a tool's schema are part of the prompt.
                fields += (("", name) for name in value)
    return math.ceil(tokens)


def _string_tokens(key: str, text: str) -> float:
    if match := _DATA_URL.match(text):
        return _media_tokens(match[1], len(text) - match.end())
    if key == "file_data":
        return _media_tokens("", len(text))
    if key in _RULES["reference_keys"]:
        return float(_RULES["reference_tokens"])
    return float(len(text.encode(errors="replace")) / _RULES["bytes_per_token"])


def _attachment_tokens(part: dict[str, Any]) -> float | None:
    if part.get("type") in _RULES["image_types"]:
        is_small = "low" in find(part, ["detail", "image_url.detail"])
        return float(_RULES["low_detail_tokens" if is_small else "image_tokens"])
    data, media_types = part.get("data"), find(part, _RULES["media_type_keys"])
    if isinstance(data, str) and media_types and part.get("type") != "text":
        return _media_tokens(str(media_types[0]), len(data))
    return None


def _media_tokens(media_type: str, base64_length: int) -> float:
    if media_type.startswith("image/"):
        return float(_RULES["image_tokens"])
    size = next(size for pattern, size in _RULES["media_bytes_per_token"] if re.search(pattern, media_type))
    return float(min(base64_length * 3 / 4 / size, _RULES["media_tokens_max"]))
