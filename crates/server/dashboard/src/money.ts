// The API counts money in millionths of a dollar. People read and type dollars.

export const MONEY = "microusd";

/** `$4,566`, `$4,566.10` or `$0.0008`. Truncates, so that a budget with money left does not look spent. */
export function dollars(micros: number) {
  const whole = Math.floor(micros / 1e6);
  const digits = String(Math.floor(micros % 1e6)).padStart(6, "0");
  const fraction = whole ? digits.slice(0, 2) : digits.replace(/0{1,4}$/, "");
  return `$${whole.toLocaleString("en")}${fraction === "00" ? "" : `.${fraction}`}`;
}

/** The exact amount, as a form shows it. */
export function dollarsInput(micros: number) {
  const digits = String(micros).padStart(7, "0");
  const fraction = digits.slice(-6).replace(/0{1,4}$/, "");
  return digits.slice(0, -6) + (fraction === "00" ? "" : `.${fraction}`);
}
