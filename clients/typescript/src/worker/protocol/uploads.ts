// Sends the children of attempts whose handlers have succeeded. Their completions wait in the
// ledger meanwhile, so that the attempts stay in `holds`.
import { CODE_INTERRUPTED, type Stop, STOP_REASONS } from "../../base/handler-messages";
import { withJson } from "../../base/json";
import { Signal } from "../../base/signal";
import { decodeError, jobPath } from "../../base/thread-messages";
import { messageOf } from "../../errors";
import { rejection } from "../../http/api-response";
import type { Sender } from "../../http/sender";
import { inParts } from "./bodies";
import { type Completion, keyOf, type Ledger } from "./ledger";
import type { Live } from "./live";
import type { Warn } from "./registration";
import { dropSuccess } from "./results";

const PART_CHILDREN_MAX = 1000;

export class Uploads {
  constructor(
    private readonly sender: Sender,
    private readonly ledger: Ledger,
    private readonly live: Live,
    private readonly wake: () => void,
    private readonly warn: Warn,
  ) {}

  /** Goes on through any outage, until it is stopped or the attempt is forgotten. */
  async send(completion: Completion, children: string[], epoch: number | undefined): Promise<void> {
    const { job, attempt } = completion;
    const [key, signal] = [keyOf(completion), new Signal()];
    this.ledger.uploading.set(key, signal);
    try {
      let offset = 0;
      for (const part of inParts(children, PART_CHILDREN_MAX, (json) => Buffer.byteLength(json))) {
        const body = withJson({ attempt, offset }, "children", `[${part.join()}]`);
        const request = { method: "POST", path: `${jobPath(job)}/children`, body } as const;
        const response = await this.sender.insist(request, { signal, epoch, persistMs: Infinity });
        signal.throwIfAborted();
        if (response.status >= 300) throw decodeError(rejection(response.status, response.body));
        offset += part.length;
      }
      completion.children = offset;
    } catch (error) {
      if (signal.reason) return;
      const description = `cannot spawn: ${messageOf(error)}`;
      this.#fail(completion, 1, description);
      this.warn(`job ${job} failed: ${description}`);
    }
    this.ledger.uploading.delete(key);
    this.wake();
  }

  /** Interrupts the attempt. Returns false if it has no upload. */
  stop(key: string, stop: Stop): boolean {
    const completion = this.ledger.endUpload(key);
    if (completion) this.#fail(completion, CODE_INTERRUPTED, `stopped: ${STOP_REASONS[stop]}`);
    return completion !== undefined;
  }

  #fail(completion: Completion, code: number, description: string): void {
    Object.assign(completion, { code, description });
    dropSuccess(completion);
    this.live.finish(completion);
  }
}
