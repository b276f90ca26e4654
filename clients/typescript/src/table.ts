/**
 * A map for short-lived entries with numeric keys. V8 links each outgrown hash table of a `Map` to
 * the next, so its deleted entries survive minor collections, which then take several times longer.
 */
export class Table<T> {
  size = 0;
  readonly #values: Record<number, T> = {};

  get(key: number): T | undefined {
    return this.#values[key];
  }

  set(key: number, value: T): void {
    if (this.#values[key] === undefined) this.size++;
    this.#values[key] = value;
  }

  /** Deletes an entry and returns its value. */
  take(key: number): T | undefined {
    const value = this.#values[key];
    if (value === undefined) return undefined;
    delete this.#values[key];
    this.size--;
    return value;
  }

  values(): T[] {
    return Object.values(this.#values);
  }

  entries(): [number, T][] {
    return Object.entries(this.#values).map(([key, value]) => [Number(key), value]);
  }
}
