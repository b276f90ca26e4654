/**
 * Returns a function that replaces an object with its predecessor if their fields are the same. A
 * message between threads clones each object only once, which halves the cost of a burst.
 * Nobody may change the objects afterwards.
 */
export function deduplicator<T extends object>(): (value: T) => T {
  let last: T | undefined;
  return (value) => {
    if (!last) return (last = value);
    for (const name in value) if (value[name] !== last[name]) return (last = value);
    for (const name in last) if (!(name in value)) return (last = value);
    return last;
  };
}
