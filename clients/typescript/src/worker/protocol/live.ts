// Live output and progress: what a worker's polls and completions say of its attempts' output.
//
// The leader asks for output with `follow`, and does all the timing. An attempt that writes nothing,
// reports no progress and has no reader has no entry here.
import { FAILURE_BYTES_MAX } from "../../base/handler-messages";
import type { JobProgress } from "../../base/thread-messages";
import { now } from "../../base/time";
import { SharedLog } from "../handlers/shared-log";
import { SharedProgress } from "../handlers/shared-progress";
import type { Completion, Follow, Reference } from "./events";
import { keyOf } from "./ledger";
import type { Key, Poll, PollBody } from "./orders";
import { Output } from "./output";

const DESCRIPTION_BYTES_MAX = 4 * 1024;
const TEXT_BYTES_MAX = 512 * 1024;
/** For the text and the completions of a poll together, because a proxy often accepts only 1 MiB. */
const POLL_BYTES_MAX = 960 * 1024;
const PROGRESS_INTERVAL_MS = 1000;
/** A handler changes its progress in shared memory, without a message. */
const PROGRESS_CHECK_MS = 250;
const NO_OUTPUT = new Output();

export interface LiveBody extends PollBody {
  progress?: (Reference & JobProgress)[];
}

interface Progress {
  attempt: Reference;
  shared: SharedProgress;
  /** The latest that the cluster has acknowledged. */
  sent?: JobProgress;
}

export class Live {
  /** `call` is set if the handler has logged. */
  readonly #outputs = new Map<Key, { output: Output; call?: number }>();
  readonly #progress = new Map<Key, Progress>();
  #progressAllowedAt = -Infinity;

  constructor(
    /** Lets the application's thread reuse the buffers of a call's log. */
    private readonly release: (call: number) => void,
  ) {}

  attach(
    kind: "log" | "progress",
    running: Reference & { call: number },
    memory: SharedArrayBuffer,
  ): void {
    const key = keyOf(running);
    if (kind === "progress") {
      this.#progress.set(key, { attempt: running, shared: new SharedProgress(memory) });
    } else {
      // A second buffer has the lines of the first too.
      this.#outputs.set(key, { output: new Output(new SharedLog(memory)), call: running.call });
    }
  }

  /**
   * Appends the completion's description to the output, and replaces it with the end of the output.
   * It is called again if a success turns into a failure.
   */
  finish(completion: Completion): void {
    const { code, description } = completion;
    if (!description && this.#outputs.size + this.#progress.size === 0) return;
    const key = keyOf(completion);
    this.#progress.delete(key);
    if (description && !this.#outputs.has(key)) this.#outputs.set(key, { output: new Output() });
    const output = this.#outputs.get(key)?.output;
    if (!output) return;
    output.finish(description);
    const bytesMax = code === 0 ? DESCRIPTION_BYTES_MAX : FAILURE_BYTES_MAX;
    completion.description = output.description(bytesMax) || undefined;
  }

  /** Drops the output of an attempt that has ended. */
  forget(key: Key): void {
    const call = this.#outputs.get(key)?.call;
    if (call !== undefined) this.release(call);
    this.#outputs.delete(key);
  }

  /** Whether a poll must be sent for progress alone. */
  get hasNewProgress(): boolean {
    if (this.#progress.size === 0 || now() < this.#progressAllowedAt) return false;
    return this.#progress.values().some(({ shared, sent }) => {
      const { done, total } = shared.read();
      return done !== sent?.done || total !== sent.total;
    });
  }

  /** When to read `hasNewProgress` again. */
  get progressCheckAt(): number {
    if (this.#progress.size === 0) return Infinity;
    return now() < this.#progressAllowedAt ? this.#progressAllowedAt : now() + PROGRESS_CHECK_MS;
  }

  acknowledge({ progress = [] }: LiveBody): void {
    for (const sent of progress) {
      const entry = this.#progress.get(keyOf(sent));
      if (entry) entry.sent = sent;
    }
  }

  /** Returns its body, with what only the handlers know. */
  complete({ body, resultBytes, mustListProgress }: Poll): LiveBody {
    const output = body.output && this.#read(body.output, resultBytes);
    const progress = this.#takeProgress(mustListProgress || output !== undefined);
    return output || progress ? { ...body, output, progress } : body;
  }

  #read(follows: Follow[], resultBytes: number): (Follow & { text: string })[] {
    const wanted = follows.map((follow) => {
      const output = this.#outputs.get(keyOf(follow))?.output ?? NO_OUTPUT;
      return { follow, output, bytes: output.bytesFrom(follow.offset) };
    });
    let bytesLeft = Math.max(0, Math.min(TEXT_BYTES_MAX, POLL_BYTES_MAX - resultBytes));
    // The smallest come first, so that the larger ones share what those leave.
    wanted.sort((a, b) => a.bytes - b.bytes);
    return wanted.map(({ follow: { job, attempt, offset }, output }, index) => {
      const read = output.read(offset, Math.floor(bytesLeft / (wanted.length - index)));
      bytesLeft -= Buffer.byteLength(read.text);
      return { job, attempt, ...read };
    });
  }

  #takeProgress(isDue: boolean): LiveBody["progress"] {
    if (this.#progress.size === 0) return undefined;
    if (!isDue && now() < this.#progressAllowedAt) return undefined;
    this.#progressAllowedAt = now() + PROGRESS_INTERVAL_MS;
    return Array.from(this.#progress.values(), ({ attempt: { job, attempt }, shared }) => {
      return { job, attempt, ...shared.read() };
    });
  }
}
