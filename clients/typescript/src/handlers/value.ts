// Turns what a handler has returned into its job's value.
//
// `JSON.stringify` would silently lose a Map or NaN, and would walk the whole of a huge result.
import { messageOf } from "../errors";
import { pick } from "../json";
import { isLiteral } from "../options";
import { guarded } from "./describe";
import type { Result } from "./messages";

const BYTES_MAX = 65_536;
const DEPTH_MAX = 64;
const CAUSE_LENGTH_MAX = 256;
const TOO_LARGE = `it has more than ${BYTES_MAX} bytes of JSON`;

/**
 * Never throws, because no value may fail its job.
 * @internal
 */
export function encodeValue(value: unknown): Pick<Result, "value" | "value_error"> {
  try {
    const json = new Encoder().encode(value, "value");
    if (json === undefined || json === "null") return {};
    return Buffer.byteLength(json) > BYTES_MAX ? { value_error: TOO_LARGE } : { value: json };
  } catch (error) {
    // The cluster would reject a lone surrogate.
    const cause = guarded(() => messageOf(error).slice(0, CAUSE_LENGTH_MAX).toWellFormed());
    return { value_error: cause || "reading it threw an error" };
  }
}

class Encoder {
  /** The objects that enclose the current item. */
  readonly #open: object[] = [];
  /** A lower bound for the size of the JSON so far. */
  #length = 0;

  /** Returns undefined for `undefined`, which an object omits. */
  encode(given: unknown, key: string): string | undefined {
    // A Buffer's `toJSON` would make an array of all its bytes.
    const toJSON = typeof given === "object" && !ArrayBuffer.isView(given) && pick(given, "toJSON");
    const item: unknown = typeof toJSON === "function" ? toJSON.call(given, key) : given;
    if (item === undefined) return undefined;
    this.#count(typeof item === "string" ? item.length : 1);
    if (typeof item === "string") return JSON.stringify(item);
    if (typeof item === "function" || typeof item === "symbol") {
      throw this.#notJson(`a ${typeof item}`, key);
    }
    if (typeof item === "object" && item !== null) return this.#encodeObject(item, key);
    const text = `${item as number | bigint | boolean | null}`;
    if (typeof item === "number" && !Number.isFinite(item)) throw this.#notJson(text, key);
    return text;
  }

  #encodeObject(item: object, key: string): string {
    if (this.#open.includes(item)) throw this.#notJson("a circular reference", key);
    if (!Array.isArray(item) && !keepsDataInFields(item)) {
      throw this.#notJson(`an object of type ${item.constructor?.name || "unknown"}`, key);
    }
    if (this.#open.push(item) > DEPTH_MAX) {
      throw new RangeError(`it is nested more than ${DEPTH_MAX} levels deep`);
    }
    const json = Array.isArray(item) ? this.#encodeItems(item) : this.#encodeFields(item);
    this.#open.pop();
    return json;
  }

  #encodeItems(items: unknown[]): string {
    return `[${Array.from(items, (item, at) => this.encode(item ?? null, `${at}`) ?? "null").join()}]`;
  }

  #encodeFields(item: object): string {
    const fields = [];
    for (const key of Object.keys(item)) {
      const json = this.encode(pick(item, key), key);
      if (json === undefined) continue;
      this.#count(key.length);
      fields.push(`${JSON.stringify(key)}:${json}`);
    }
    return `{${fields.join()}}`;
  }

  #count(length: number): void {
    if ((this.#length += length) > BYTES_MAX) throw new RangeError(TOO_LARGE);
  }

  #notJson(what: string, key: string): TypeError {
    const place = this.#open.length > 0 ? ` at "${key}"` : "";
    return new TypeError(`${what}${place} is not JSON`);
  }
}

/** False for built-in types such as Map and Error, and for a class with only private fields. */
function keepsDataInFields(item: object): boolean {
  if (Object.prototype.toString.call(item) !== "[object Object]") return false;
  return isLiteral(item) || Object.getPrototypeOf(item) === null || Object.keys(item).length > 0;
}
