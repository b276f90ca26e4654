"""Every constructor and method names an option that it does not know, and those that it does."""

import asyncio
import inspect

import pytest

import fermata_client
from fermata_client import AsyncTask, Fermata, JobLogHandler, RunningJob, Task, presets

EXPORTS = [getattr(module, name) for module in (fermata_client, presets) for name in module.__all__]
CLASSES = {it for it in EXPORTS if inspect.isclass(it) and it.__module__.startswith("fermata_client")}
METHODS = {
    f"{cls.__name__}.{name}": (cls, method)
    for cls in sorted(CLASSES, key=str)
    for name, method in inspect.getmembers(cls, inspect.isfunction)
    if not issubclass(cls, Exception) and (name in ("__init__", "__call__") or not name.startswith("_"))
    # Its methods are those of the standard library.
    if cls is not JobLogHandler
    # Its keywords are the quota's units.
    if name != "settle"
    # Their keywords are the function's.
    if not (cls in (Task, AsyncTask) and name in ("__call__", "submit", "spawn"))
}


@pytest.mark.parametrize("name", METHODS)
def test_public_api_rejects_an_unknown_option(name):
    cls, method = METHODS[name]
    with pytest.raises(TypeError, match=rf"^{cls.__name__}\b.*'typo'; expected \w") as caught:
        asyncio.run(method(cls() if cls is RunningJob else object.__new__(cls), typo=1))
    for parameter in list(inspect.signature(method).parameters.values())[1:]:
        assert parameter.kind is parameter.VAR_KEYWORD or parameter.name in str(caught.value)


@pytest.mark.parametrize(
    ("message", "call"),
    [
        ("'retries'; expected cost, tenant, priority, timeout$", lambda quota: quota.take(retries=5)),
        ("'borrow'; expected cost, tenant, priority$", lambda quota: quota.try_take(borrow=False)),
        ("'timeout'; expected cost, tenant, priority$", lambda quota: quota.try_take(timeout=5)),
        ("'tokens'; expected cost, tenant$", lambda quota: quota.charge(tokens=5)),
        ("'retry'; expected preset, .*max_hold", lambda quota: quota.http_client(retry=1)),
        ("borrow: expected True or False", lambda quota: quota.permit(borrow="no")),
        ("'maximum'; expected name, max", lambda _: Fermata().define_quota("q", maximum=None)),
        ("per_tenant .*'maximum'; expected max", lambda _: Fermata().quota("q", per_tenant={"maximum": 1})),
        ("rate .*'per'; expected unit", lambda _: Fermata().quota("q", rate={"count": 1, "per": 60})),
    ],
)
def test_misplaced_or_nested_option_is_rejected(node, quota, message, call):
    with pytest.raises(TypeError, match=message):
        call(quota)
    assert node.requests == []


def test_stored_definition_can_be_defined_again(node):
    stored = {
        "max": 1,
        "rates": [{"count": 1, "per_seconds": 2}],
        "units": ["tokens"],
        "revision": 3,
        "pool": "cap:q",
        "usage": {},
    }
    Fermata().define_quota(name="q", **stored)
    assert node.bodies("quotas/q") == [stored]


def test_asynchronous_methods_stay_coroutine_functions():
    assert inspect.iscoroutinefunction(fermata_client.AsyncQuota.take)
