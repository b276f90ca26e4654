const PAGE_SLOTS = 32;

interface Page<T> {
  used: number;
  slots: (T | undefined)[];
}

/**
 * A map for short-lived entries with sequence numbers as keys, in ascending order.
 *
 * V8 links each outgrown hash table of a `Map` to the next, so its deleted entries survive minor
 * collections, which then take several times longer. Adding to an object and deleting from it are
 * slow too, so neighbouring keys share a page.
 */
export class Table<T> {
  size = 0;
  readonly #pages: Record<number, Page<T>> = {};

  get(key: number): T | undefined {
    return this.#pages[pageOf(key)]?.slots[key % PAGE_SLOTS];
  }

  set(key: number, value: T): void {
    const page = (this.#pages[pageOf(key)] ??= { used: 0, slots: new Array<T>(PAGE_SLOTS) });
    if (page.slots[key % PAGE_SLOTS] === undefined) {
      page.used++;
      this.size++;
    }
    page.slots[key % PAGE_SLOTS] = value;
  }

  /** Deletes an entry and returns its value. */
  take(key: number): T | undefined {
    const page = this.#pages[pageOf(key)];
    const value = page?.slots[key % PAGE_SLOTS];
    if (!page || value === undefined) return undefined;
    page.slots[key % PAGE_SLOTS] = undefined;
    if (--page.used === 0) delete this.#pages[pageOf(key)];
    this.size--;
    return value;
  }

  values(): T[] {
    return this.entries().map(([, value]) => value);
  }

  entries(): [number, T][] {
    const entries: [number, T][] = [];
    for (const [page, { slots }] of Object.entries(this.#pages)) {
      slots.forEach((value, at) => {
        if (value !== undefined) entries.push([Number(page) * PAGE_SLOTS + at, value]);
      });
    }
    return entries;
  }
}

const pageOf = (key: number) => Math.floor(key / PAGE_SLOTS);
