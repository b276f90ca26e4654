// An attempt's progress in shared memory, which the worker thread reads when it sends a poll.
import type { JobProgress } from "../../base/thread-messages";

/** Each update takes the next slot, so that a reader never mixes the numbers of two. A power of 2. */
const SLOTS = 16;
const SLOTS_BYTES = SLOTS * 2 * 8;

export class SharedProgress {
  readonly #slots: Float64Array;
  /** Counts the updates, and wraps around. */
  readonly #version: Int32Array;

  constructor(readonly memory = new SharedArrayBuffer(SLOTS_BYTES + 4)) {
    this.#slots = new Float64Array(memory, 0, SLOTS * 2);
    this.#version = new Int32Array(memory, SLOTS_BYTES);
  }

  set(done: number, total: number): void {
    const at = ((this.#version[0]! + 1) & (SLOTS - 1)) * 2;
    this.#slots[at] = done;
    this.#slots[at + 1] = total;
    Atomics.add(this.#version, 0, 1);
  }

  read(): JobProgress {
    for (;;) {
      const version = Atomics.load(this.#version, 0);
      const at = (version & (SLOTS - 1)) * 2;
      const progress = { done: this.#slots[at]!, total: this.#slots[at + 1]! };
      // Unlike a load, an addition is ordered after the reads above.
      const updates = (Atomics.add(this.#version, 0, 0) - version) >>> 0;
      if (updates < SLOTS - 1) return progress;
    }
  }
}
