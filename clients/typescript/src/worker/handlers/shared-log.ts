// The end of an attempt's log, as a ring buffer in shared memory.
//
// The handler's thread writes and the worker thread reads, and neither waits for the other. A line
// is therefore readable while the handler blocks its event loop, and costs the worker thread nothing
// until it is read.

/** The offset of the oldest byte that is kept. It moves before that byte is overwritten. */
const START = 0;
/** The offset after the newest line. It moves once that line is complete. */
const END = 1;
const CLOSED = 2;
const HEADER_BYTES = 3 * 8;

/** Bytes of a stream, and the offset at which they begin. They may begin within a character. */
export interface Chunk {
  offset: number;
  bytes: Uint8Array;
}

export class SharedLog {
  readonly #header: BigInt64Array;
  readonly #ring: Uint8Array;

  static create(capacityBytes: number): SharedLog {
    return new SharedLog(new SharedArrayBuffer(HEADER_BYTES + capacityBytes));
  }

  constructor(readonly memory: SharedArrayBuffer) {
    this.#header = new BigInt64Array(memory, 0, HEADER_BYTES / 8);
    this.#ring = new Uint8Array(memory, HEADER_BYTES);
  }

  get capacityBytes(): number {
    return this.#ring.length;
  }

  get start(): number {
    return Number(Atomics.load(this.#header, START));
  }

  get end(): number {
    return Number(Atomics.load(this.#header, END));
  }

  get isClosed(): boolean {
    return Atomics.load(this.#header, CLOSED) !== 0n;
  }

  /** Tells the writer to stop, so that a handler that still runs does not overwrite its last lines. */
  close(): void {
    Atomics.store(this.#header, CLOSED, 1n);
  }

  /** Empties a log that has no reader. It then continues a stream at `offset`. */
  reset(offset: number): void {
    this.#header.fill(BigInt(offset));
    this.#header[CLOSED] = 0n;
  }

  append(bytes: Uint8Array): void {
    const capacity = this.#ring.length;
    const end = this.end + bytes.length;
    // Unlike a store, an exchange keeps the writes below from being reordered before it.
    if (end - capacity > this.start) Atomics.exchange(this.#header, START, BigInt(end - capacity));
    const kept = bytes.length > capacity ? bytes.subarray(-capacity) : bytes;
    const at = (end - kept.length) % capacity;
    if (at + kept.length <= capacity) {
      this.#ring.set(kept, at);
    } else {
      this.#ring.set(kept.subarray(0, capacity - at), at);
      this.#ring.set(kept.subarray(capacity - at));
    }
    Atomics.store(this.#header, END, BigInt(end));
  }

  /** Copies what is left of a range. `to` must not exceed `end`. */
  read(from: number, to: number): Chunk {
    const first = Math.min(Math.max(from, this.start), to);
    const copy = new Uint8Array(to - first);
    const at = first % this.#ring.length;
    const head = this.#ring.subarray(at, at + copy.length);
    copy.set(head);
    copy.set(this.#ring.subarray(0, copy.length - head.length), head.length);
    // The writer may have overtaken the copy. Unlike a load, an addition is ordered after it.
    const start = Number(Atomics.add(this.#header, START, 0n));
    const offset = Math.min(Math.max(first, start), to);
    return { offset, bytes: copy.subarray(offset - first) };
  }
}
