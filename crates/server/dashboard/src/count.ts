// The counts that people type: `90000`, `90,000`, `90k` or `1.5M`. The CLI reads the same.

const ZEROS: Record<string, number> = { k: 3, K: 3, M: 6, B: 9, G: 9 };
const GROUPED = /^[1-9]\d{0,2}([,_]\d{3})+$/;

type Parsed = { count?: number; problem?: string };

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
  const fault = /^\d+[.,]\d+$/.test(text) ? "ambiguous" : "not a count";
  return { problem: `"${text}" is ${fault}. Write it like 1500, 1,500 or 1.5k.` };
}
