// Whether the cluster has stored an attempt's declined retry. The handler's thread blocks until it knows.

const [PENDING, STORED, REFUSED] = [0, 1, 2];

export class SharedDecline {
  readonly #state: Int32Array;

  constructor(readonly memory = new SharedArrayBuffer(4)) {
    this.#state = new Int32Array(memory);
  }

  setResult(isStored: boolean): void {
    Atomics.store(this.#state, 0, isStored ? STORED : REFUSED);
    Atomics.notify(this.#state, 0);
  }

  /** Returns whether it is stored, or undefined after the timeout. */
  wait(timeoutMs: number): boolean | undefined {
    Atomics.wait(this.#state, 0, PENDING, timeoutMs);
    const state = Atomics.load(this.#state, 0);
    return state === PENDING ? undefined : state === STORED;
  }
}
