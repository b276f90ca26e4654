import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

// Applications use both the native compiler and the one before it.
for (const compiler of ["tsc", "tsc6"]) {
  test(`${compiler} accepts and rejects what types/ expects`, () => {
    const binary = join(import.meta.dirname, "../node_modules/.bin", compiler);
    const project = join(import.meta.dirname, "types");
    const { status, stdout } = spawnSync(binary, ["--project", project], { encoding: "utf8" });
    assert.deepEqual({ status, stdout }, { status: 0, stdout: "" });
  });
}
