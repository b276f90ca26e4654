// Rejects unknown options and those of the wrong type, so that none is silently ignored.
import { shown } from "../errors";
import { pick } from "./json";

/**
 * The entries of a `Map` or an array are not its properties, and would be lost.
 * @internal
 */
export const isRecord = (value: unknown): value is object =>
  typeof value === "object" && value !== null && !(Symbol.iterator in value);

type Type = [expected: string, matches: (value: unknown) => boolean];

const primitive = (name: string): Type => [`a ${name}`, (it) => typeof it === name];
const hasMethod = (name: string) => (it: unknown) => typeof pick(it, name) === "function";

/** The options that no other code checks. */
const TYPES = new Map<string, Type>([
  ["failOpen", primitive("boolean")],
  ["apiKey", primitive("string")],
  ["apiKeyFile", primitive("string")],
  ["caCert", primitive("string")],
  ["logger", ["an object with warn()", hasMethod("warn")]],
  ["signal", ["an AbortSignal", hasMethod("addEventListener")]],
  ["fetch", primitive("function")],
  ["delayMs", primitive("number")],
  ["queueTimeoutMs", primitive("number")],
  ["prices", ["a plain object", (it) => typeof it !== "object" || isRecord(it)]],
]);

/** @internal */
export function checkNames(options: object, known: string[], prefix = "") {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`invalid options: got ${shown(options)}, expected an object`);
  }
  for (const name in options) {
    const value: unknown = options[name as keyof object];
    if (known.includes(name)) checkType(name, value);
    else if (value !== undefined && Object.hasOwn(options, name)) {
      throw new TypeError(
        `unknown option "${prefix}${name}": expected ${known.join(", ") || "none"}`,
      );
    }
  }
}

/** Names only the value's type, because it may be a key. */
function checkType(name: string, value: unknown): void {
  const type = TYPES.get(name);
  if (value === undefined || value === null || !type || type[1](value)) return;
  const got = typeof value === "object" ? (value.constructor?.name ?? "object") : typeof value;
  throw new TypeError(`invalid ${name}: got ${got}, expected ${type[0]}`);
}

/**
 * Whether it is an object literal, also of another realm such as Jest's.
 * @internal
 */
export function isLiteral(value: unknown): value is object {
  const prototype: unknown = typeof value === "object" && value && Object.getPrototypeOf(value);
  return Boolean(prototype) && Object.getPrototypeOf(prototype) === null;
}

/**
 * For a function without options. As a callback, it may get an index or a test's context.
 * @internal
 */
export function checkNoOptions(argument: unknown): void {
  if (isLiteral(argument)) checkNames(argument, []);
}

/**
 * Also checks the tenant, the priority and `borrow`.
 * @internal
 */
export function checkOptions(
  options: { tenant?: string; priority?: number; borrow?: boolean },
  known: string[],
): void {
  checkNames(options, known);
  if (typeof (options.tenant ?? "") !== "string") {
    throw new TypeError(`invalid tenant: got ${shown(options.tenant)}, expected a string`);
  }
  if (typeof (options.priority ?? 0) !== "number") {
    throw new TypeError(`invalid priority: got ${shown(options.priority)}, expected an integer`);
  }
  checkBoolean("borrow", options.borrow);
}

/** @internal */
export function checkBoolean(name: string, value: boolean | undefined): boolean | undefined {
  if (typeof (value ?? false) === "boolean") return value;
  throw new TypeError(`invalid ${name}: got ${shown(value)}, expected true or false`);
}

/** @internal */
export const isHandler = (value: unknown): value is (...args: unknown[]) => unknown =>
  typeof value === "function" && !value.constructor.name.includes("Generator");
