// Reduces a JSON document of any size to the fields that vendors.json names, as it passes by.
import { RULES } from "../quotas/vendor-rules";

/** A longer string becomes empty. */
const STRING_LENGTH_MAX = 1024;
/** A list loses its further items, so that the fields after it still fit. */
const LIST_BYTES_MAX = 16 * 1024 * 1024;
const KEPT_BYTES_MAX = 4 * LIST_BYTES_MAX;
const DEPTH_MAX = 500;

const WORDS = JSON.stringify([RULES.vendors, RULES.result, RULES.deferred]).match(/\w+/g) ?? [];
const KEYS = new Set([...WORDS, "iterations", "error", "code"].map((word) => `"${word}"`));
const STRING_STOP = /["\\]/g;
const PUNCTUATION = /["{}[\],:]/g;
const NESTING = /["{}[\]]/g;

function search(pattern: RegExp, text: string, from: number): number {
  pattern.lastIndex = from;
  return pattern.test(text) ? pattern.lastIndex - 1 : text.length;
}

export class Skimmer {
  /** Not a string, whose slices would keep their chunks alive. Untouched pages cost no memory. */
  readonly #kept = Buffer.alloc(KEPT_BYTES_MAX);
  #size = 0;
  #needsComma = false;
  #token = "";
  #isInString = false;
  #isEscaped = false;
  readonly #open: { isList: boolean; start: number }[] = [];
  /** The depth inside the value that is being skipped, if any. */
  #skipped: number | undefined;

  get kept(): string {
    return this.#kept.toString("utf8", 0, this.#size);
  }

  feed(text: string): void {
    for (let at = 0; at < text.length && this.#open.length < DEPTH_MAX;) {
      at = this.#isInString ? this.#readString(text, at) : this.#readStructure(text, at);
    }
  }

  #readString(text: string, at: number): number {
    const stop = search(STRING_STOP, text, this.#isEscaped ? at + 1 : at);
    this.#extend(text.slice(at, stop + 1));
    this.#isEscaped = text[stop] === "\\";
    this.#isInString = text[stop] !== '"';
    return stop + 1;
  }

  #readStructure(text: string, at: number): number {
    const stop = search(this.#skipped ? NESTING : PUNCTUATION, text, at);
    this.#extend(text.slice(at, stop).trim());
    const mark = text[stop];
    if (!mark) return stop;
    if (mark === '"') {
      this.#isInString = true;
      this.#extend(mark);
    } else if (this.#skipped !== undefined && "{[".includes(mark)) {
      this.#skipped++;
    } else if (this.#skipped) {
      this.#skipped--;
    } else {
      this.#skipped = undefined;
      this.#endToken(mark);
    }
    return stop + 1;
  }

  #extend(text: string): void {
    if (this.#skipped !== undefined) return;
    this.#token += text.slice(0, STRING_LENGTH_MAX - this.#token.length);
  }

  #endToken(mark: string): void {
    const token = this.#token;
    this.#token = "";
    if (mark === ":") {
      if (KEYS.has(token)) this.#keep(token + mark);
      else this.#skipped = 0;
      return;
    }
    if (token) this.#keep(token.length < STRING_LENGTH_MAX ? token : '""');
    const inner = this.#open.at(-1);
    if ("{[".includes(mark)) {
      this.#keep(mark);
      this.#open.push({ isList: mark === "[", start: this.#size });
    } else if ("}]".includes(mark)) {
      this.#needsComma = false;
      this.#keep(mark);
      this.#open.pop();
    } else if (inner?.isList && this.#size - inner.start > LIST_BYTES_MAX) {
      this.#skipped = 0;
    }
  }

  #keep(token: string): void {
    this.#size += this.#kept.write(this.#needsComma ? `,${token}` : token, this.#size);
    this.#needsComma = !"{[:".includes(token.slice(-1));
  }
}
