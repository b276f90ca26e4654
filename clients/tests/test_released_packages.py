"""The released packages work against the current nodes.

This runs a subset of the scenarios, to keep CI short. `--released VERSION` runs all of them.
"""

import hashlib
import json

import pytest

import test_cluster_failures
import test_concurrent_calls
import test_isolated_keys
import test_operations
from harness.installed import RELEASED, RELEASES, Released, run
from harness.scenario import KINDS


@pytest.fixture(scope="module", params=RELEASES)
def released(request, tmp_path_factory):
    return Released(tmp_path_factory.mktemp("released"), request.param, with_dependencies=False)


@pytest.fixture(scope="module")
def commands(request, released):
    """Replaces the working tree's packages for the scenarios of this module."""
    return released.driver_commands(request.config.getoption("--driver") or KINDS)


def test_every_release_is_listed():
    assert {path.name for path in RELEASED.iterdir() if path.is_dir()} == set(RELEASES)


@pytest.mark.parametrize("version", RELEASES)
def test_released_files_are_unchanged(version):
    directory = RELEASED / version
    lines = (directory / "SHA256SUMS").read_text().splitlines()
    assert lines
    for digest, name in map(str.split, lines):
        found = hashlib.sha256((directory / name).read_bytes()).hexdigest()
        assert found == digest, f"{name} of {version} is frozen"


@pytest.mark.usefixtures("commands")
def test_drivers_import_the_released_packages(released):
    program = "import fermata_client; print(fermata_client.__file__)"
    module = run(released.python, "-c", program, cwd=released.directory)
    assert module.startswith(str(released.directory))
    assert list(released.directory.glob(f"venv/lib/*/*/fermata_client-{released.version}.*"))
    manifest = released.node_dir / "node_modules/fermata-client/package.json"
    assert json.loads(manifest.read_text())["version"] == released.version


test_request_counts = test_operations.test_permit_takes_two_requests_and_take_one
test_permits_takes_and_charges = test_operations.test_define_permit_take_and_charge
test_jobs = test_operations.test_submit_await_and_cancel_jobs
test_duplicates_and_reruns = test_operations.test_deduplicate_and_retry_jobs
test_errors = test_operations.test_errors_have_the_same_names
test_isolated_key = test_isolated_keys.test_isolated_key_needs_no_options
test_batches = test_concurrent_calls.test_calls_share_requests_and_keep_their_own_results
test_lost_responses = test_cluster_failures.test_request_with_a_lost_response_takes_effect_once
test_killed_leader = test_concurrent_calls.test_each_call_counts_once_when_the_leader_is_killed
