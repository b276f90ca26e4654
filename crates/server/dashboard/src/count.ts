// The counts that people type: `90000`, `90,000`, `90k`, `1.5M` or `500usd`. The CLI reads the same.

const ZEROS: Record<string, number> = { k: 3, K: 3, M: 6, B: 9, G: 9 };
const GROUPED = /^[1-9]\d{0,2}([,_]\d{3})+$/;

export type Parsed = { count?: number; problem?: string };

function fromDigits(digits: string): Parsed {
  const count = Number(digits);
  return Number.isSafeInteger(count) ? { count } : { problem: "This number is too large." };
}

export function parseCount(typed: string): Parsed {
  const text = typed.trim();
  if (/^\d+$/.test(text) || GROUPED.test(text)) return fromDigits(text.replace(/[,_]/g, ""));
  const [, whole, fraction = "", suffix = ""] = /^(\d+)(?:\.(\d+))?([kKMBGm])$/.exec(text) ?? [];
  if (suffix === "m") {
    return { problem: `"${text}" is ambiguous, because m means minutes. Write M for millions.` };
  }
  const zeros = ZEROS[suffix];
  if (zeros) {
    // Moves the point in the text, because 1.001 * 1000 is not whole in floating point.
    const digits = fraction.replace(/0+$/, "").padEnd(zeros, "0");
    return digits.length > zeros
      ? { problem: `"${text}" is not a whole number.` }
      : fromDigits(whole + digits);
  }
  if (isDollars(text)) return { problem: `"${text}" is money, but this counts another unit.` };
  const fault = /^\d+[.,]\d+$/.test(text) ? "ambiguous" : "not a count";
  return { problem: `"${text}" is ${fault}. Write it like 1500, 1,500 or 1.5k.` };
}

export const isDollars = (typed: string) => /^\$|usd$/i.test(typed.trim());

/** Reads `500`, `$0.50` or `1.5kusd` as millionths of a dollar. */
export function parseDollars(typed: string): Parsed {
  const text = typed.trim();
  const [, whole = "", fraction = "", suffix = ""] =
    /^\$?([\d,_]+)(?:\.(\d+))?([kKMBG])? ?(?:usd|USD)?$/.exec(text) ?? [];
  if (!/^\d+$/.test(whole) && !GROUPED.test(whole)) {
    return { problem: `"${text}" is not an amount of dollars. Write it like 500, 0.50 or 1.5k.` };
  }
  // In much of Europe, `2.500` is two and a half thousand.
  if (!suffix && fraction.endsWith("0") && GROUPED.test(`${whole},${fraction}`)) {
    const dollars = Number(`${whole}.${fraction}`);
    return { problem: `"${text}" is ambiguous. Write ${dollars} or ${whole},${fraction}.` };
  }
  const zeros = 6 + (ZEROS[suffix] ?? 0);
  const digits = fraction.replace(/0+$/, "").padEnd(zeros, "0");
  if (digits.length > zeros) return { problem: `"${text}" has more than 6 decimals.` };
  return fromDigits(whole.replace(/[,_]/g, "") + digits);
}
