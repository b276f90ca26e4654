"""Clients and quotas can be pickled and copied. clients/tests passes them to real processes."""

import copy
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from fermata_client import AsyncFermata, AsyncQuota, Fermata, Quota, QuotaTimeout

RELEASED = Path(__file__).parents[2] / "tests/released"
PICKLER = """
import pickle, sys
sys.path.insert(0, sys.argv[1])
import fermata_client as it
assert it.__file__.startswith(sys.argv[1])
clients = [it.Fermata("n1.invalid"), it.AsyncFermata("n1.invalid")]
pickle.dump([*clients, *(each.quota("q", max=2) for each in clients), it.QuotaTimeout("")], sys.stdout.buffer)
"""


def received(client, value):
    """Unpickles as another process does, which does not have the client."""
    data = pickle.dumps(value)
    client.close()
    return pickle.loads(data)


@pytest.mark.parametrize("kind", [Fermata, AsyncFermata])
@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy, lambda it: pickle.loads(pickle.dumps(it))])
def test_copies_in_one_process_share_their_client(kind, duplicate):
    client = kind()
    for value in (client, client.quota("q"), client.quota("q").permit(lease=5)):
        assert (type(duplicate(value)), duplicate(value)._cluster) == (type(value), client._cluster)


def test_tasks_of_a_pool_share_one_client():
    with Fermata() as client:
        data = pickle.dumps(client.quota("q"))
    sender = pickle.loads(data)._cluster.sender
    assert pickle.loads(data)._cluster.sender is sender is not client._cluster.sender


def test_declared_quota_and_arguments_are_kept(node):
    client = Fermata("n1.invalid", fail_open=True, unavailable_timeout=7)
    quota = received(client, client.quota("q", max=2))
    quota.take()
    assert node.bodies("q/declare") == [{"max": 2}]
    config = quota._cluster.config
    assert (config.urls, config.fail_open, config.unavailable_timeout) == (
        ["http://n1.invalid:7400"],
        True,
        7,
    )


def test_key_is_pickled_only_if_it_was_an_argument(monkeypatch, tmp_path):
    (tmp_path / "key").write_text("from-file")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FERMATA_API_KEY", "from-sender")
    monkeypatch.setenv("FERMATA_URL", "https://n1.invalid")
    clients = [Fermata(), Fermata(api_key_file="key"), Fermata(api_key="argument")]
    assert b"from-" not in pickle.dumps(clients)
    monkeypatch.chdir("/")
    monkeypatch.setenv("FERMATA_API_KEY", "from-receiver")
    monkeypatch.delenv("FERMATA_URL")
    configs = [received(client, client)._cluster.config for client in clients]
    assert [config.key for config in configs] == ["from-receiver", "from-file", "argument"]
    assert configs[0].urls == ["https://n1.invalid"]


@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy, pickle.dumps])
def test_permit_refuses(quota, duplicate):
    with quota.permit() as permit, pytest.raises(TypeError, match="pass the quota instead"):
        duplicate(permit)


def test_pickles_of_the_released_package_load():
    """They name their modules, which therefore cannot move."""
    wheel = max(RELEASED.glob("*/fermata_client-*.whl"))
    values = pickle.loads(subprocess.check_output([sys.executable, "-c", PICKLER, wheel], timeout=60))
    assert list(map(type, values)) == [Fermata, AsyncFermata, Quota, AsyncQuota, QuotaTimeout]
    assert values[2]._cluster.declared.latest() == {"q": {"max": 2}}
