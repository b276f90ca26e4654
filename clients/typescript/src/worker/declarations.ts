// Sends each declaration of a quota once for all the calls that wait for it.
import { quotaPath, type StoredQuota } from "../protocol";
import { now } from "../time";
import { bodyOf } from "./api-response";
import { FAILOVER_MS } from "./retry";
import type { Sender } from "./sender";
import type { Signal } from "./signal";
import { TIMED_OUT, until } from "./tasks";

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
