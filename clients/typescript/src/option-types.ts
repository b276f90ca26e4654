// Finds options of the wrong type that earlier releases accepted, and that thus cannot be errors.
import { pick } from "./json";

interface Type {
  expected: string;
  matches(value: unknown): boolean;
}

const primitive = (name: string): Type => ({
  expected: `a ${name}`,
  matches: (value) => typeof value === name,
});
const withMethod = (expected: string, method: string): Type => ({
  expected,
  matches: (value) => typeof pick(value, method) === "function",
});
/** The entries of a `Map` or an array are not its properties, and would be lost. */
const isRecord = (value: unknown) =>
  typeof value === "object" && !(Symbol.iterator in Object(value));
const record: Type = { expected: "a plain object", matches: isRecord };

const TYPES = new Map<string, Type>([
  ["failOpen", primitive("boolean")],
  ["apiKey", primitive("string")],
  ["apiKeyFile", primitive("string")],
  ["caCert", primitive("string")],
  ["logger", withMethod("an object with warn()", "warn")],
  ["signal", withMethod("an AbortSignal", "addEventListener")],
  ["fetch", primitive("function")],
  ["delayMs", primitive("number")],
  ["queueTimeoutMs", primitive("number")],
  ["cost", record],
  ["params", record],
  ["perTenant", record],
  ["definition", record],
  [
    "preset",
    { expected: "a name or a preset", matches: (it) => typeof it === "string" || isRecord(it) },
  ],
  ["prices", { ...record, matches: (it) => typeof it !== "object" || isRecord(it) }],
]);

/** Names only a value's type, because it may be a key. */
export function warnOfTypes(options: object, warn: (message: string) => void): void {
  for (const name in options) {
    const value: unknown = options[name as keyof object];
    const type = TYPES.get(name);
    if (value === undefined || value === null || !type || type.matches(value)) continue;
    const got = typeof value === "object" ? (value.constructor?.name ?? "object") : typeof value;
    warn(`${name} has the wrong type, and may be ignored: got ${got}, expected ${type.expected}`);
  }
}
