// A sender with the batches, lines and watches that all calls to one cluster share.
import { Batcher } from "../http/batch";
import { Sender } from "../http/sender";
import { Watch } from "../http/watch";
import { Declarations } from "./declarations";
import { Line } from "./line";

export class Cluster extends Sender {
  /** Submissions, takes and charges. */
  readonly calls: Batcher = new Batcher(this);
  /** Confirmations, completions and withdrawals, which a backlog of calls must not delay. */
  readonly releases: Batcher = new Batcher(this);
  readonly declarations: Declarations = new Declarations(this);
  readonly #renewals = new Map<number, Batcher>();
  readonly #watches: Watch[] = [];
  readonly #lines = new Map<string, Line>();

  /** Renewals share a batch only if they are equally urgent. */
  renewals(responseMs: number): Batcher {
    const batcher = this.#renewals.get(responseMs) ?? new Batcher(this, responseMs);
    this.#renewals.set(responseMs, batcher);
    return batcher;
  }

  /** The calls that wait in this process for a place in a quota's queue. */
  line(quota: string): Line {
    let line = this.#lines.get(quota);
    if (!line) this.#lines.set(quota, (line = new Line(() => this.#lines.delete(quota))));
    return line;
  }

  /** Returns a watch with room for one more job. */
  watch(): Watch {
    let watch = this.#watches.find((it) => it.hasRoom);
    if (!watch) this.#watches.push((watch = new Watch(this)));
    return watch;
  }
}
