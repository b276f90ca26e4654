// Writes the logs of a worker's handlers, and bounds their memory.
import { SharedLog } from "./shared-log";

/** A log begins in a small buffer, and moves to a large one when that is full. */
const SMALL_BYTES = 16 * 1024;
const LARGE_BYTES = 256 * 1024;
/** Beyond this, a log stays in its small buffer. */
const TOTAL_BYTES_MAX = 256 * 1024 * 1024;

/** @internal */
export class Logs {
  /** The buffers of each call. The worker thread may read the small one until it learns of the large one. */
  readonly #used = new Map<number, SharedLog[]>();
  /**
   * By capacity. Buffers are reused because shared memory does not prompt a garbage collection, so
   * discarded ones would pile up.
   */
  readonly #free = new Map<number, SharedLog[]>([
    [SMALL_BYTES, []],
    [LARGE_BYTES, []],
  ]);
  #usedBytes = 0;

  /** `share` gives the worker thread a call's new buffer. */
  constructor(private readonly share: (call: number, memory: SharedArrayBuffer) => void) {}

  append(call: number, line: string): void {
    const current = this.#used.get(call)?.at(-1);
    if (current?.isClosed) return;
    // The encoding replaces lone surrogates.
    const bytes = Buffer.from(`${line}\n`);
    const isLong = (current?.end ?? 0) + bytes.length > SMALL_BYTES;
    const capacity = isLong && this.#usedBytes < TOTAL_BYTES_MAX ? LARGE_BYTES : SMALL_BYTES;
    if (current && current.capacityBytes >= capacity) return current.append(bytes);

    const log = this.#free.get(capacity)!.pop() ?? SharedLog.create(capacity);
    this.#usedBytes += capacity;
    this.#used.set(call, current ? [current, log] : [log]);
    log.reset(current?.start ?? 0);
    if (current) log.append(current.read(0, current.end).bytes);
    log.append(bytes);
    this.share(call, log.memory);
  }

  /** The worker thread no longer reads the call's log. */
  release(call: number): void {
    for (const log of this.#used.get(call) ?? []) {
      this.#usedBytes -= log.capacityBytes;
      this.#free.get(log.capacityBytes)!.push(log);
    }
    this.#used.delete(call);
  }
}
