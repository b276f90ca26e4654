// Keeps out of a task's params and value whatever JSON would turn into something else.
import { shown } from "../errors";
import { isLiteral, isRecord } from "../options";

/** `T` with `never` in place of each part that would not arrive as its type. */
type Json<T, Whole = T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined | void
    ? T
    : // A small bigint arrives as a number.
      T extends bigint
      ? number extends Whole
        ? T
        : never
      : // eslint-disable-next-line @typescript-eslint/no-unsafe-function-type
        T extends Function | symbol
        ? never
        : T extends readonly (infer Item)[]
          ? readonly JsonItem<Item>[]
          : // An error has no methods, but its fields are not enumerable.
            [T, keyof Error] extends [Error, keyof T]
            ? never
            : JsonFields<T>;

type JsonFields<T> = { [Key in keyof T]: Json<T[Key]> };

/** In an array, `undefined` arrives as null. */
type JsonItem<T, Whole = T> = unknown extends T ? T : T extends undefined ? never : Json<T, Whole>;

/** Adds nothing to a type if `T` is JSON. Otherwise the compiler's error shows `Problem`. */
export type RequireJson<T, Problem extends string> = [T] extends [Json<T>]
  ? unknown
  : Record<Problem, never>;

/** The same for params, which must not be an array. */
export type RequireRecord<T> = unknown extends T
  ? unknown
  : [T] extends [readonly unknown[]]
    ? Record<"params must be an object", never>
    : unknown;

/** The type of a job's value, for a handler that returns `T`. */
export type StoredValue<T> = unknown extends T ? T : T extends void ? null : T;

const DEPTH_MAX = 128;

/** The field is relative, so that valid params build no text. */
type Fault = { field: string; got: string };

const faultOf = (got: string): Fault => ({ field: "", got });

/** @internal */
export function checkParams(params: unknown): void {
  if (params === undefined) return;
  if (!isRecord(params)) {
    throw new TypeError(`invalid params: got ${shown(params)}, expected a plain object`);
  }
  const fault = findFault(params, []);
  if (fault) throw new TypeError(`invalid params${fault.field}: got ${fault.got}, expected JSON`);
}

function findFault(item: unknown, enclosing: object[]): Fault | undefined {
  switch (typeof item) {
    case "number":
      return Number.isFinite(item) ? undefined : faultOf(`${item}`);
    case "function":
    case "symbol":
      return faultOf(`a ${typeof item}`);
    case "object": {
      if (item === null) return undefined;
      if (enclosing.includes(item)) return faultOf("a circular reference");
      if (!Array.isArray(item) && !hasOnlyData(item)) {
        return faultOf(`an object of type ${item.constructor?.name || "unknown"}`);
      }
      if (enclosing.push(item) > DEPTH_MAX) return faultOf(`more than ${DEPTH_MAX} levels`);
      const found = Array.isArray(item) ? inItems(item, enclosing) : inFields(item, enclosing);
      enclosing.pop();
      return found;
    }
  }
  return undefined;
}

function inItems(items: unknown[], enclosing: object[]): Fault | undefined {
  for (let at = 0; at < items.length; at++) {
    const item = items[at];
    const fault = item === undefined ? faultOf("undefined") : findFault(item, enclosing);
    if (fault) return { ...fault, field: `[${at}]${fault.field}` };
  }
  return undefined;
}

function inFields(item: object, enclosing: object[]): Fault | undefined {
  for (const key of Object.keys(item)) {
    const fault = findFault(item[key as keyof object], enclosing);
    if (fault) return { ...fault, field: `.${key}${fault.field}` };
  }
  return undefined;
}

/** True for a literal, and for an instance of a class without methods and accessors. */
function hasOnlyData(item: object): boolean {
  for (let level = item; !isLiteral(level);) {
    level = Object.getPrototypeOf(level) as object;
    if (level === null) return true;
    if (Reflect.ownKeys(level).some((key) => key !== "constructor")) return false;
  }
  return true;
}
