// Amounts and limits in words, for errors and warnings.
import { MONEY } from "./thread-messages";

/** Money is truncated to cents from $1, as in the cluster's messages. */
export function formatAmount(count: number, unit = "requests"): string {
  if (unit !== MONEY) return `${count} ${unit}`;
  const dollars = Math.floor(count / 1e6);
  const micros = String(count % 1e6).padStart(6, "0");
  const decimals = micros.slice(0, dollars ? 2 : 6).replace(/0+$/, "");
  return `$${dollars.toLocaleString("en-US")}${decimals && `.${decimals.padEnd(2, "0")}`}`;
}

/** Only the rates of quotas have names. */
export const rateName = ({ name, unit = "requests" }: { name?: string; unit?: string }): string =>
  name ?? `the ${unit} rate`;
