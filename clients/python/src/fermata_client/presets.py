"""How vendors meter and refuse requests. Write a `Preset` for any other vendor."""

from ._vendors.messages import PERMANENT, Cost, Refusal, Request, Response
from ._vendors.presets import Preset, anthropic, default, gemini, github, openai
from ._vendors.refusals import default_refusal, retry_after

__all__ = [
    "PERMANENT",
    "Cost",
    "Preset",
    "Refusal",
    "Request",
    "Response",
    "anthropic",
    "default",
    "default_refusal",
    "gemini",
    "github",
    "openai",
    "retry_after",
]
