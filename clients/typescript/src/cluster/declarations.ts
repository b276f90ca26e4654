// Sends each declaration of a quota once for all the calls that wait for it.
import { TIMED_OUT, until } from "../base/deadlines";
import type { Signal } from "../base/signal";
import { quotaPath, type StoredQuota } from "../base/thread-messages";
import { now } from "../base/time";
import { bodyOf } from "../http/api-response";
import { FAILOVER_MS } from "../http/retries";
import type { Sender } from "../http/sender";

export class Declarations {
  readonly #inFlight = new Map<string, Promise<StoredQuota>>();

  constructor(private readonly sender: Sender) {}

  /** A caller that leaves does not end the request for the others. */
  async send(quota: string, body: string, deadline: number, signal: Signal): Promise<StoredQuota> {
    const stored = this.#request(`${quotaPath(quota)}/declare`, body);
    const wait = (signal: Signal) =>
      new Promise<StoredQuota>((resolve, reject) => {
        signal.onAbort(reject);
        stored.then(resolve, reject);
      });
    try {
      // As for a submission, even a short timeout leaves time to reach the leader.
      return await until(Math.max(deadline, now() + FAILOVER_MS), signal, wait);
    } catch (error) {
      throw error === TIMED_OUT ? await this.sender.timeoutError(quota, false, false) : error;
    }
  }

  #request(path: string, body: string): Promise<StoredQuota> {
    const key = path + body;
    let stored = this.#inFlight.get(key);
    if (!stored) {
      stored = this.sender
        .send({ method: "POST", path, body })
        .then((response) => ({
          usage: { warnings: bodyOf<StoredQuota>(response).usage?.warnings },
        }))
        .finally(() => this.#inFlight.delete(key));
      this.#inFlight.set(key, stored);
    }
    return stored;
  }
}
