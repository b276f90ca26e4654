// One HTTP/1.1 connection to a node, with one request at a time. Both threads use it.
//
// A request through node:http costs several times as much CPU. Its timers are the socket's own,
// because an application's fake timers do not replace those.
import net from "node:net";
import tls from "node:tls";
import { urlToHttpOptions } from "node:url";
import { type RawResponse } from "../base/thread-messages";
import { now } from "../base/time";
import { ResponseParser } from "./wire";

/** Nodes close a connection after 30 s without a request. */
export const IDLE_MS = 15_000;
/** How much sooner than its `keep-alive` header says a connection counts as closed. */
const IDLE_MARGIN_MS = 1000;
/** Covers the TLS handshake too. */
const CONNECT_MS = 2000;
/** The sockets of Bun and Deno lack `onread`, which bypasses the stream. */
export const IS_NODE = !("bun" in process.versions || "deno" in process.versions);

/** The node has an untrusted certificate, or does not use TLS. */
export class HandshakeError extends Error {}
export class ConnectTimeout extends Error {}

export interface HttpRequest {
  method: string;
  /** It is sent as it is, whereas a URL would resolve a name such as "..". */
  path: string;
  /** From `headerLines`. */
  headers: string;
  body?: string;
}

/** Gets the events of one request. */
export interface Listener {
  /** The request may reach the node. */
  onSent?: () => void;
  /** The connection has been silent for its `lateMs`. */
  onLate?: () => void;
  /** Comes last. */
  onEnd: (outcome: RawResponse | Error) => void;
}

/** Leaves out those without a value. */
export function headerLines(headers: Record<string, string | undefined>): string {
  let lines = "";
  for (const name in headers) {
    const value = headers[name];
    if (!value) continue;
    if (/[\0\r\n]/.test(value)) throw new Error(`invalid character in header ${name}`);
    lines += `${name}: ${value}\r\n`;
  }
  return lines;
}

/** All connections share it, since each read is copied at once. */
let readBuffer: Buffer | undefined;

/** @internal */
export class HttpConnection {
  readonly #socket: net.Socket;
  readonly #host: string;
  readonly #pathPrefix: string;
  #state: "connecting" | "open" | "closed" = "connecting";
  #expiresAt = now() + IDLE_MS;
  #exchange: { listener: Listener; parser: ResponseParser } | undefined;
  /** A request waits here until the node is verified. */
  #unsent = "";

  /** Without `secureContext`, TLS trusts the default CAs. */
  constructor(base: string, secureContext: tls.SecureContext | undefined, lateMs: number) {
    const url = new URL(base);
    const isTls = url.protocol === "https:";
    [this.#host, this.#pathPrefix] = [url.host, url.pathname.replace(/\/$/, "")];
    const host = urlToHttpOptions(url).hostname ?? "";
    const buffer = (readBuffer ??= Buffer.allocUnsafeSlow(65_536));
    const callback = (bytes: number) => (this.#read(buffer.toString("latin1", 0, bytes)), true);
    const onread = IS_NODE ? { buffer, callback } : undefined;
    const options = { host, port: +url.port || (isTls ? 443 : 80), onread };
    const servername = net.isIP(host) ? undefined : host;
    const socket = isTls
      ? tls.connect({ ...options, secureContext, servername })
      : net.connect(options);
    this.#socket = socket.setNoDelay().unref().setTimeout(CONNECT_MS);
    if (!onread) socket.on("data", (data: Buffer) => this.#read(data.toString("latin1")));
    socket.on(isTls ? "secureConnect" : "connect", () => {
      if (this.#state === "closed") return;
      this.#state = "open";
      // Each write and read restarts it.
      socket.setTimeout(lateMs);
      if (this.#exchange) this.#write();
    });
    socket.on("timeout", () => this.#onSilence());
    socket.on("error", (error) => this.close(this.#classify(error)));
    socket.on("end", () => this.#onEnd()).on("close", () => this.#onEnd());
  }

  get isBusy(): boolean {
    return this.#exchange !== undefined;
  }

  /** Whether it can send a request at once. */
  get isReady(): boolean {
    return this.#state === "open" && !this.isBusy && now() < this.#expiresAt;
  }

  /** The connection must be new or ready. */
  send({ method, path, headers, body = "" }: HttpRequest, listener: Listener): void {
    if (/[^!-~]/.test(path)) return listener.onEnd(new Error("invalid character in the path"));
    const length = method === "GET" ? "" : `content-length: ${Buffer.byteLength(body)}\r\n`;
    const start = `${method} ${this.#pathPrefix}${path} HTTP/1.1\r\nhost: ${this.#host}\r\n`;
    this.#exchange = { listener, parser: new ResponseParser() };
    this.#unsent = `${start}${headers}${length}\r\n${body}`;
    this.#socket.ref();
    if (this.#state === "open") this.#write();
  }

  /** Ends the request in flight, if any, with `cause`. */
  close(cause?: Error): void {
    this.#destroy();
    if (this.isBusy) this.#finish(cause ?? new Error("the connection closed before the response"));
  }

  #write(): void {
    this.#socket.write(this.#unsent);
    this.#unsent = "";
    this.#exchange?.listener.onSent?.();
  }

  #destroy(): void {
    this.#state = "closed";
    this.#socket.destroy();
  }

  #classify(error: NodeJS.ErrnoException): Error {
    const code = error.code ?? "";
    // Deno sets only the code.
    const isUntrusted =
      (this.#socket as tls.TLSSocket).authorizationError || /CERT|^UNABLE_TO_VERIFY/.test(code);
    const isProtocolError = /^(EPROTO$|ERR_SSL_)/.test(code);
    const isHandshake = this.#state === "connecting" && (isUntrusted || isProtocolError);
    return isHandshake ? new HandshakeError(error.message) : error;
  }

  #onSilence(): void {
    if (this.#state === "connecting") this.close(new ConnectTimeout());
    else if (this.#exchange) this.#exchange.listener.onLate?.();
    else if (!this.isReady) this.close();
  }

  #onEnd(): void {
    const response = this.#exchange?.parser.end();
    if (response) this.#onResponse(response);
    else this.close();
  }

  #read(data: string): void {
    // A proxy may announce with a 408 that it closes an idle connection.
    if (!this.#exchange) return this.close();
    let response;
    try {
      response = this.#exchange.parser.push(data);
    } catch (error) {
      return this.close(error as Error);
    }
    if (response) this.#onResponse(response);
  }

  #onResponse(response: RawResponse): void {
    const timeoutS = /\btimeout=(\d+)/.exec(response.headers.get("keep-alive") ?? "")?.[1];
    const idleMs = Math.min(IDLE_MS, Number(timeoutS ?? Infinity) * 1000 - IDLE_MARGIN_MS);
    this.#expiresAt = now() + idleMs;
    // After an early rejection, the rest of the request may never be read.
    const isUnfinished = response.status >= 400 && this.#socket.writableLength > 0;
    if (!response.keepsAlive || isUnfinished) this.#destroy();
    this.#finish(response);
  }

  #finish(outcome: RawResponse | Error): void {
    const listener = this.#exchange?.listener;
    this.#exchange = undefined;
    if (this.#state !== "closed") this.#socket.unref();
    listener?.onEnd(outcome);
  }
}
