// Parses one HTTP/1.1 response, in any framing that a node or a proxy may use (RFC 9112).
import type { RawResponse } from "../base/thread-messages";

/** Counts every byte, so it also bounds interim responses, chunk sizes and trailers. */
const RESPONSE_BYTES_MAX = 16 * 1024 * 1024;
/** For the status line with the headers, and for any other line. */
const HEAD_BYTES_MAX = 64 * 1024;
const VERSION = "HTTP/1.";

/** What comes next. */
type Part = "head" | "body" | "rest" | "chunk size" | "chunk" | "chunk end" | "trailer" | "nothing";

const invalid = (why: string) => new Error(`invalid response: ${why}`);

/** @internal */
export class ResponseParser {
  #next: Part = "head";
  /** Both are in Latin-1, so that their lengths count bytes. */
  #unparsed = "";
  #body = "";
  #receivedBytes = 0;
  /** Of the body or the current chunk. */
  #missingBytes = 0;
  #status = 0;
  #headers = new Map<string, string>();
  #keepsAlive = false;

  /** Takes data in Latin-1. Returns the response once it is complete, and throws if it is invalid. */
  push(data: string): RawResponse | undefined {
    this.#receivedBytes += data.length;
    if (this.#receivedBytes > RESPONSE_BYTES_MAX) throw new Error("the response is too large");
    this.#unparsed += data;
    while (this.#next !== "nothing") if (!this.#advance()) return undefined;
    return this.#response();
  }

  /** Returns the response if the end of the connection completes it. */
  end(): RawResponse | undefined {
    return this.#next === "rest" ? this.#response() : undefined;
  }

  #response(): RawResponse {
    const text = Buffer.from(this.#body, "latin1").toString();
    // Surplus data would be taken for the next response.
    const keepsAlive = this.#keepsAlive && this.#unparsed === "";
    return { status: this.#status, headers: this.#headers, text, keepsAlive };
  }

  /** Returns false if the next part needs more data. */
  #advance(): boolean {
    const part = this.#next;
    if (part === "body" || part === "chunk" || part === "rest") {
      const data = this.#unparsed.slice(0, this.#missingBytes);
      this.#unparsed = this.#unparsed.slice(data.length);
      this.#body += data;
      this.#missingBytes -= data.length;
      if (this.#missingBytes > 0) return false;
      this.#next = part === "chunk" ? "chunk end" : "nothing";
      return true;
    }
    if (part === "head" && !VERSION.startsWith(this.#unparsed.slice(0, VERSION.length))) {
      throw invalid("it is not HTTP/1.1");
    }
    const text = this.#takeUntil(part === "head" ? "\r\n\r\n" : "\r\n");
    if (text === undefined) return false;
    if (part === "head") this.#next = this.#readHead(text);
    else if (part === "chunk size") this.#next = this.#readChunkSize(text);
    else if (text === "") this.#next = part === "chunk end" ? "chunk size" : "nothing";
    else if (part === "chunk end") throw invalid("a chunk is longer than its size");
    return true;
  }

  #takeUntil(delimiter: string): string | undefined {
    const end = this.#unparsed.indexOf(delimiter);
    const length = end < 0 ? this.#unparsed.length : end;
    if (length > HEAD_BYTES_MAX) throw invalid("its headers are too large");
    if (end < 0) return undefined;
    const text = this.#unparsed.slice(0, end);
    this.#unparsed = this.#unparsed.slice(end + delimiter.length);
    return text;
  }

  #readHead(head: string): Part {
    const lines = head.split("\r\n");
    const [, minorVersion, status] =
      /^HTTP\/1\.([01]) ([1-9]\d\d)(?: |$)/.exec(lines.shift()!) ?? [];
    if (!status || status === "101") throw invalid("it has no usable status");
    this.#status = Number(status);
    if (this.#status < 200) return "head";
    for (const line of lines) this.#readHeader(line);
    const connection = this.#headers.get("connection") ?? "";
    this.#keepsAlive =
      !/\bclose\b/i.test(connection) && (minorVersion === "1" || /keep-alive/i.test(connection));
    return this.#status === 204 || this.#status === 304 ? "nothing" : this.#framing();
  }

  #readHeader(line: string): void {
    const colon = line.indexOf(":");
    if (colon < 1) throw invalid("a header has no name");
    const [name, value] = [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()];
    const earlier = this.#headers.get(name);
    this.#headers.set(name, earlier === undefined ? value : `${earlier}, ${value}`);
  }

  #framing(): Part {
    const coding = this.#headers.get("transfer-encoding");
    const length = this.#headers.get("content-length");
    if (coding !== undefined) {
      if (length !== undefined) throw invalid("it has both transfer-encoding and content-length");
      if (coding.toLowerCase() !== "chunked") throw invalid("its transfer-encoding is not chunked");
      return "chunk size";
    }
    if (length === undefined) {
      [this.#keepsAlive, this.#missingBytes] = [false, Infinity];
      return "rest";
    }
    if (!/^\d{1,15}$/.test(length)) throw invalid("its content-length is not one number");
    this.#missingBytes = Number(length);
    return "body";
  }

  #readChunkSize(line: string): Part {
    if (!/^[\da-f]{1,16}[ \t]*(;|$)/i.test(line)) throw invalid("a chunk has no size");
    this.#missingBytes = parseInt(line, 16);
    return this.#missingBytes > 0 ? "chunk" : "trailer";
  }
}
