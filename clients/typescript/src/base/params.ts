// Encodes params and values, so that each arrives equal or is refused.
//
// `JSON.stringify` alone would silently change a Map, a Date or NaN, and walk the whole of a huge value.
import { shown } from "../errors";
import { isLiteral, isRecord } from "./options";

/** These are missing from the library of the compiler that ESLint uses. */
const json = JSON as JSON & {
  rawJSON: (text: string) => unknown;
  isRawJSON: (value: unknown) => boolean;
};

/** The cluster's limit. */
const DEPTH_MAX = 64;

/**
 * Returns undefined if there are none.
 * @internal
 */
export function encodeParams(params: unknown, bytesMax = Infinity): string | undefined {
  if (params == null) return undefined;
  if (isRecord(params)) return encodeExactly("params", params, bytesMax);
  throw new TypeError(`invalid params: got ${shown(params)}, expected a plain object`);
}

/**
 * `name` begins the path in an error. A field that is `undefined` is left out, and so reads the same.
 * @internal
 */
export function encodeExactly(name: string, value: unknown, bytesMax: number): string {
  const walk = new Walk(name, bytesMax);
  walk.check(value);
  // A replacer is slow, so only a value that needs one gets it.
  const text = walk.hasSpecialNumber ? JSON.stringify(value, spellNumber) : JSON.stringify(value);
  // No character has more than 3 bytes, so most texts need no count.
  if (text.length * 3 > bytesMax && Buffer.byteLength(text) > bytesMax) throw walk.tooLarge();
  return text;
}

/** A reader takes the plain digits of such a number for a bigint. */
const isUnsafe = (number: number) => Math.abs(number) > Number.MAX_SAFE_INTEGER;

function spellNumber(this: Record<string, unknown>, key: string): unknown {
  // Not the second argument, because applications add a `toJSON` to `BigInt.prototype`.
  const item = this[key];
  if (typeof item === "bigint") return json.rawJSON(`${item}`);
  if (typeof item !== "number") return item;
  if (Object.is(item, -0)) return json.rawJSON("-0");
  return isUnsafe(item) ? json.rawJSON(item.toExponential()) : item;
}

class Walk {
  hasSpecialNumber = false;
  /** The objects that enclose the current item, and its key in each. */
  readonly #enclosing: object[] = [];
  readonly #keys: (string | number)[] = [];
  /** A lower bound for the size of the JSON so far. */
  #length = 0;

  constructor(
    private readonly name: string,
    private readonly bytesMax: number,
  ) {}

  check(item: unknown): void {
    this.#length += typeof item === "string" ? item.length + 2 : 1;
    if (this.#length > this.bytesMax) throw this.tooLarge();
    switch (typeof item) {
      case "number":
        if (!Number.isFinite(item)) throw this.#notJson(`${item}`);
        if (isUnsafe(item) || Object.is(item, -0)) this.hasSpecialNumber = true;
        return;
      case "bigint":
        this.hasSpecialNumber = true;
        return;
      case "undefined":
        throw this.#notJson("undefined");
      case "function":
      case "symbol":
        throw this.#notJson(`a ${typeof item}`);
      case "object":
        if (item !== null) this.#checkObject(item);
    }
  }

  tooLarge(): RangeError {
    return new RangeError(`invalid ${this.name}: got more than ${this.bytesMax} bytes of JSON`);
  }

  #checkObject(item: object): void {
    if (this.#enclosing.includes(item)) throw this.#notJson("a circular reference");
    const loss = lossOf(item);
    if (loss) throw this.#notJson(loss);
    if (this.#enclosing.push(item) > DEPTH_MAX) {
      throw new RangeError(`invalid ${this.name}: got more than ${DEPTH_MAX} levels of nesting`);
    }
    if (Array.isArray(item)) {
      for (let at = 0; at < item.length; at++) this.#checkAt(at, item[at]);
      // Indexes come first, and a hole was refused as `undefined`.
      const extra = Object.keys(item)[item.length];
      if (extra !== undefined) throw this.#notJson(`an array with the field ${shown(extra)}`);
    } else {
      for (const key of Object.keys(item)) {
        const field: unknown = item[key as keyof object];
        if (field !== undefined) this.#checkAt(key, field);
      }
    }
    this.#enclosing.pop();
  }

  #checkAt(key: string | number, item: unknown): void {
    this.#keys.push(key);
    this.check(item);
    this.#keys.pop();
  }

  #notJson(got: string): TypeError {
    const path = this.#keys.map((key) =>
      /^[a-z_$][\w$]*$/i.test(`${key}`) ? `.${key}` : `[${JSON.stringify(key)}]`,
    );
    return new TypeError(`invalid ${this.name}${path.join("")}: got ${got}, expected JSON`);
  }
}

/** Describes an object that has more to it than its items or fields. */
function lossOf(item: object): string | undefined {
  if (!Array.isArray(item) && !hasOnlyData(item)) {
    return `an object of type ${item.constructor?.name || "unknown"}`;
  }
  if (typeof (item as { toJSON?: unknown }).toJSON === "function") return "an object with toJSON()";
  if (json.isRawJSON(item)) return "the result of JSON.rawJSON()";
  for (const key of Object.getOwnPropertySymbols(item)) {
    if (Object.prototype.propertyIsEnumerable.call(item, key)) return "a symbol as a key";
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
