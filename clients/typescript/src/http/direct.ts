// The connection on which the application's thread sends lone takes and submissions, because two
// messages to the worker cost more than the request.
//
// The request is the batch that the worker would send, on a kept connection to the known leader.
// If its response is late or needs any decision, the worker takes it over as the first attempt.
// Calls that hold or wait for something stay with the worker, which the application cannot block.
import { readFileSync } from "node:fs";
import { createSecureContext } from "node:tls";
import type { LeaderRoute } from "../base/thread-messages";
import { now } from "../base/time";
import { HttpConnection, IDLE_MS, IS_NODE } from "./connection";

/** How long a call waits for its response before the worker takes over. */
const HANDOVER_MS = 50;
/** How long calls stay with the worker, which can batch them, after two have overlapped. */
const OVERLAP_COOLDOWN_MS = 250;
const CONNECT_INTERVAL_MS = 1000;

/** @internal */
export interface LeaderConnection {
  route: LeaderRoute;
  http: HttpConnection;
}

/**
 * One client's kept connection.
 * @internal
 */
export class Direct {
  route: LeaderRoute | undefined;
  #kept: LeaderConnection | undefined;
  #calledAt = -Infinity;
  #connectedAt = -Infinity;
  #cooldownEndsAt = -Infinity;

  noteOverlap(): void {
    this.#cooldownEndsAt = now() + OVERLAP_COOLDOWN_MS;
  }

  /** Without a usable connection, it opens one for later calls if they are frequent. */
  connection(): LeaderConnection | undefined {
    const { route } = this;
    const kept = this.#kept;
    const time = now();
    const calledAt = this.#calledAt;
    this.#calledAt = time;
    if (kept?.http.isBusy) this.noteOverlap();
    if (!route || time < this.#cooldownEndsAt || !IS_NODE) return undefined;
    if (kept?.route === route && kept.http.isReady) return kept;
    if (time < calledAt + IDLE_MS && time >= this.#connectedAt + CONNECT_INTERVAL_MS) {
      this.#connectedAt = time;
      this.close();
      try {
        const context = route.caCert
          ? createSecureContext({ ca: readFileSync(route.caCert) })
          : undefined;
        this.#kept = { route, http: new HttpConnection(route.url, context, HANDOVER_MS) };
      } catch {
        // The worker's own requests report what is wrong.
      }
    }
    return undefined;
  }

  /** A call in flight goes on with the worker. */
  close(): void {
    this.#kept?.http.close();
  }
}
