// The window lengths that people type: `10`, `10 s`, `per 5 min` or `2h`.
import type { Parsed } from "./count";

/** Longest first. */
const UNITS = [
  { seconds: 86400, symbol: "d", spellings: /^(d|days?)$/ },
  { seconds: 3600, symbol: "h", spellings: /^(h|hrs?|hours?)$/ },
  { seconds: 60, symbol: "min", spellings: /^(m|mins?|minutes?)$/ },
  { seconds: 1, symbol: "s", spellings: /^(s|secs?|seconds?)$/ },
];

/** Reads a length as seconds. The server checks its range. */
export function parseLength(typed: string): Parsed {
  const text = typed.trim();
  const [, digits, name] = /^(?:per +)?(\d{1,9}) *([a-z]*)$/.exec(text.toLowerCase()) ?? [];
  const unit = UNITS.find(({ spellings }) => spellings.test(name || "s"));
  return digits && unit
    ? { count: Number(digits) * unit.seconds }
    : { problem: `"${text}" is not a length. Write it like 10 s, 5 min or 2 h.` };
}

/** Uses the longest unit that keeps the length exact. */
export function lengthInput(length: number) {
  const unit = UNITS.find(({ seconds }) => length % seconds === 0)!;
  return `${length / unit.seconds} ${unit.symbol}`;
}
