// Sends a lone take from the application's thread, because two messages to the worker cost more.
//
// The request is the batch that the worker would send, on a kept connection to the known leader.
// If its response is late or needs any decision, the worker takes it over as the first attempt.
// Calls that hold or wait for something stay with the worker, which the application cannot block.
import { readFileSync } from "node:fs";
import net from "node:net";
import tls from "node:tls";
import { urlToHttpOptions } from "node:url";
import { messageOf } from "./errors";
import { clusterView, type LeaderRoute, type RawResponse } from "./protocol";
import { now } from "./time";

/** How long a call waits for its response before the worker takes over. */
const HANDOVER_MS = 50;
/** How long calls stay with the worker, which can batch them, after two have overlapped. */
const OVERLAP_COOLDOWN_MS = 250;
const CONNECT_MS = 2000;
const CONNECT_INTERVAL_MS = 1000;
/** Nodes close a connection after 30 s without a request. */
const IDLE_MS = 15_000;
const RESPONSE_BYTES_MAX = 1 << 20;
/** The sockets of Bun and Deno lack `onread`. */
const IS_SUPPORTED = !("bun" in process.versions || "deno" in process.versions);

/** Gets the events of one request. `onEnd` comes last, and has the response or what went wrong. */
interface Listener {
  onLate(): void;
  onEnd(outcome: RawResponse | string): void;
}

/** @internal */
export class Connection {
  usedAt = now();
  isOpen = false;
  readonly #socket: net.Socket;
  readonly #head: string;
  /** In Latin-1, so that its length counts bytes. */
  #received = "";
  #listener: Listener | undefined;

  constructor(readonly route: LeaderRoute) {
    const url = new URL(route.url);
    const host = urlToHttpOptions(url).hostname ?? "";
    const isTls = url.protocol === "https:";
    const fields = Object.entries({ host: url.host, ...route.headers }).filter((it) => it[1]);
    const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`).join("");
    this.#head = `POST ${url.pathname.replace(/\/$/, "")}/v1/batch HTTP/1.1\r\n${lines}content-length: `;
    const buffer = Buffer.allocUnsafeSlow(16_384);
    const callback = (bytes: number) => (this.#read(buffer.toString("latin1", 0, bytes)), true);
    const options = { host, port: +url.port || (isTls ? 443 : 80), onread: { buffer, callback } };
    const ca = isTls && route.caCert ? readFileSync(route.caCert) : undefined;
    const servername = net.isIP(host) ? undefined : host;
    const socket = isTls ? tls.connect({ ...options, ca, servername }) : net.connect(options);
    this.#socket = socket.setNoDelay().unref().setTimeout(CONNECT_MS);
    socket.on(isTls ? "secureConnect" : "connect", () => {
      this.isOpen = true;
      // A write restarts it, and an application's fake timers do not replace it.
      socket.setTimeout(HANDOVER_MS);
    });
    socket.on("timeout", () => (this.isOpen ? this.#listener?.onLate() : this.close()));
    socket.on("error", (error) => this.close(messageOf(error)));
    socket.on("end", () => this.close());
  }

  get isBusy(): boolean {
    return this.#listener !== undefined;
  }

  send(body: string, listener: Listener): void {
    this.#listener = listener;
    this.#socket.ref().write(`${this.#head}${Buffer.byteLength(body)}\r\n\r\n${body}`);
  }

  close(cause = "the node closed the connection without a response"): void {
    this.isOpen = false;
    this.#socket.destroy();
    this.#end(cause);
  }

  #end(outcome: RawResponse | string): void {
    const listener = this.#listener;
    this.#listener = undefined;
    this.#received = "";
    this.#socket.unref();
    listener?.onEnd(outcome);
  }

  #read(data: string): void {
    const outcome = this.#listener ? parse((this.#received += data)) : "unexpected data";
    if (typeof outcome === "string") return this.close(`invalid response: ${outcome}`);
    if (!outcome) return;
    const { headers } = outcome;
    const isKept = headers.get("connection") !== "close" && this.isExpected(outcome);
    this.usedAt = now();
    this.#end(outcome);
    if (!isKept) this.close();
  }

  /** Whether a response says nothing new about the cluster. */
  isExpected({ headers }: RawResponse): boolean {
    return clusterView((name) => headers.get(name)) === this.route.view;
  }
}

/** Reads the one form of response that a route is known to give. A string is an error. */
function parse(data: string): RawResponse | string | undefined {
  if (data.length > RESPONSE_BYTES_MAX) return "it is too large";
  const end = data.indexOf("\r\n\r\n");
  if (end < 0) return undefined;
  const headers = new Map<string, string>();
  for (const line of data.slice(data.indexOf("\r\n") + 2, end).split("\r\n")) {
    const colon = line.indexOf(":");
    headers.set(line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim());
  }
  const status = Number(data.slice(9, 12));
  const missing = Number(headers.get("content-length")) - (data.length - end - 4);
  if (!(status >= 200 && missing >= 0)) return "it has no status or no matching content-length";
  if (missing > 0) return undefined;
  return { status, headers, text: Buffer.from(data.slice(end + 4), "latin1").toString() };
}

/**
 * One client's kept connection.
 * @internal
 */
export class Direct {
  route: LeaderRoute | undefined;
  #connection: Connection | undefined;
  #calledAt = -Infinity;
  #connectedAt = -Infinity;
  #cooldownEndsAt = -Infinity;

  noteOverlap(): void {
    this.#cooldownEndsAt = now() + OVERLAP_COOLDOWN_MS;
  }

  /** Without a usable connection, it opens one for later calls if they are frequent. */
  connection(): Connection | undefined {
    const { route } = this;
    const kept = this.#connection;
    const time = now();
    const calledAt = this.#calledAt;
    this.#calledAt = time;
    if (kept?.isBusy) this.noteOverlap();
    if (!route || time < this.#cooldownEndsAt || kept?.isBusy || !IS_SUPPORTED) return undefined;
    if (kept?.isOpen && kept.route === route && time < kept.usedAt + IDLE_MS) return kept;
    if (time < calledAt + IDLE_MS && time >= this.#connectedAt + CONNECT_INTERVAL_MS) {
      this.#connectedAt = time;
      kept?.close();
      try {
        this.#connection = new Connection(route);
      } catch {
        // The worker's own requests report what is wrong.
      }
    }
    return undefined;
  }
}
