// Observes a vendor's response body on its way to the caller.
import { parseJson } from "../base/json";

/** A body this small ends, and releases its permit, even if the caller never reads it. */
const READ_AHEAD_BYTES = 16 * 1024 * 1024;
const PEEK_BYTES_MAX = 1024 * 1024;

/** Cancels the bodies that callers drop before their end. */
const dropped = new FinalizationRegistry<(reason: unknown) => unknown>((cancel) =>
  cancel(undefined),
);

export const isStream = (headers: Headers) =>
  /^text\/event-stream/i.test(headers.get("content-type") ?? "");
export const isJson = (headers: Headers) => /\bjson\b/i.test(headers.get("content-type") ?? "");

/** Gets each chunk of a body, and then undefined if the body is complete. */
export type Observer = (chunk?: Uint8Array) => void;
/** Gets the same, and returns what the caller gets now. */
export type Filter = (chunk?: Uint8Array) => Uint8Array;

export class ResponseBody {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  /** Chunks that were read for `json` and are still owed to the caller. */
  readonly #peeked: Uint8Array[] = [];
  #json: Promise<unknown> | undefined;

  constructor(response: Response) {
    this.#reader = response.body?.getReader();
  }

  json(): Promise<unknown> {
    return (this.#json ??= this.#peek());
  }

  async #peek(): Promise<unknown> {
    for (let size = 0; size <= PEEK_BYTES_MAX;) {
      const chunk = (await this.#reader?.read())?.value;
      if (!chunk) return parseJson(Buffer.concat(this.#peeked).toString());
      this.#peeked.push(chunk);
      size += chunk.length;
    }
    return undefined;
  }

  discard(reason?: unknown): void {
    this.#reader?.cancel(reason).catch(() => {});
  }

  /** Returns the whole body. `onEnd` is awaited when it ends, fails or is cancelled. */
  stream(
    observe: Observer | undefined,
    onEnd: (isComplete: boolean, error?: unknown) => Promise<void>,
    filter?: Filter,
  ) {
    let isCancelled = false;
    // A reader that has fallen behind would not notice a broken connection.
    this.#reader?.closed.catch((error) => onEnd(false, error));
    const pull = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
      try {
        for (;;) {
          const chunk = this.#peeked.shift() ?? (await this.#reader?.read())?.value;
          if (isCancelled) return;
          observe?.(chunk);
          const visible = filter ? filter(chunk) : chunk;
          if (visible?.length) controller.enqueue(visible);
          if (!chunk) break;
          if (visible?.length) return;
        }
        await onEnd(true);
        if (!isCancelled) controller.close();
      } catch (error) {
        this.discard(error);
        await onEnd(false, error);
        throw error;
      }
    };
    const cancel = (reason: unknown) => {
      isCancelled = true;
      this.discard(reason);
      return onEnd(false);
    };
    const strategy = new ByteLengthQueuingStrategy({ highWaterMark: READ_AHEAD_BYTES });
    const stream = new ReadableStream<Uint8Array>({ pull, cancel }, strategy);
    dropped.register(stream, cancel);
    return stream;
  }
}

/** Fails the reads after an abort, even of chunks that were read ahead. */
export function abortable(body: ReadableStream<Uint8Array>, signal: AbortSignal | undefined) {
  if (!signal) return body;
  const reader = body.getReader();
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
    signal.throwIfAborted();
    const { value } = await reader.read();
    if (value) controller.enqueue(value);
    else controller.close();
  };
  const cancel = (reason: unknown) => reader.cancel(reason);
  return new ReadableStream<Uint8Array>({ pull, cancel }, { highWaterMark: 0 });
}
