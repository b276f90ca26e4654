// Holds results back until Node.js has had its turn to report their handlers' unhandled rejections.
//
// This thread holds them, because the application's may be blocked before that turn.
import type { Cause, Result } from "../../base/handler-messages";

const WAIT_MS_MAX = 250;

export class Unsettled {
  readonly #results = new Map<number, [Result, Cause | undefined]>();
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly onEnd: (call: number, result: Result, cause: Cause | undefined) => void,
  ) {}

  add(call: number, result: Result, cause: Cause | undefined): void {
    this.#results.set(call, [result, cause]);
    this.#timer ??= setTimeout(() => this.settle(), WAIT_MS_MAX);
  }

  fail(call: number, description: string): void {
    const result = this.#results.get(call)?.[0];
    if (result?.code === 0) [result.code, result.description] = [1, description];
  }

  settle(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const [call, [result, cause]] of this.#results) this.onEnd(call, result, cause);
    this.#results.clear();
  }
}
