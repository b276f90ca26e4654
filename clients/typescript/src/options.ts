// Rejects unknown options, so that a misspelt or misplaced one is not silently ignored.
import { shown } from "./errors";

/**
 * `tolerated` are undocumented names that 0.3.0 accepted, and that errors do not suggest.
 * @internal
 */
export function checkNames(options: object, known: string[], tolerated?: string[], prefix = "") {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`invalid options: got ${shown(options)}, expected an object`);
  }
  for (const name in options) {
    if (known.includes(name) || tolerated?.includes(name) || !Object.hasOwn(options, name))
      continue;
    if (options[name as keyof object] === undefined) continue;
    throw new TypeError(
      `unknown option "${prefix}${name}": expected ${known.join(", ") || "none"}`,
    );
  }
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
  tolerated?: string[],
): void {
  checkNames(options, known, tolerated);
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
