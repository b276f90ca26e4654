"""Calls wait under the fake timers of Jest and Vitest, even if enabled before the import."""

import pytest

import test_testing

project = test_testing.project

SUITE = """
runner.useFakeTimers();
const { startNode } = require("fermata-client/testing");

test("waits", async () => {
  const node = await startNode();
  const quota = await node.client.defineQuota("q", { rate: "1/1s,style=sliding" });
  for (const round of [1, 2]) {
    await quota.take({ timeoutMs: 30_000 });
    const work = (permit) => {
      runner.advanceTimersByTime(3_600_000);
      return permit.signal.aborted;
    };
    expect(await quota.run(work, { timeoutMs: 30_000 })).toBe(false);
  }
  await node.stop();
}, 60_000);
"""


@pytest.mark.parametrize("runner", ["jest", "vitest"])
def test_calls_wait_under_fake_timers(project, runner):
    is_jest = runner == "jest"
    project.write({"a.test.js": f"const runner = {'jest' if is_jest else 'vi'};{SUITE}"})
    assert "1 passed" in project.run(project.jest() if is_jest else project.vitest("--globals"))
