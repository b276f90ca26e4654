/** Shared memory is costly to allocate and to send, so times use the slots of a page in turn. */
const PAGE_SLOTS = 256;
const FOREVER = 2n ** 62n;

let page: BigInt64Array;
let slotsUsed = 0;

/** A time in shared memory, which a blocked thread can read. */
export class SharedTime {
  readonly page: BigInt64Array;
  readonly slot: number;
  time = 0;

  constructor(time: number) {
    this.slot = slotsUsed++ % PAGE_SLOTS;
    if (this.slot === 0) page = new BigInt64Array(new SharedArrayBuffer(8 * PAGE_SLOTS));
    this.page = page;
    this.set(time);
  }

  set(time: number): void {
    this.time = time;
    Atomics.store(this.page, this.slot, time === Infinity ? FOREVER : BigInt(Math.floor(time)));
  }
}
