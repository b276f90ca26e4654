// One HTTP exchange. It uses node:http because `fetch` cannot be given a CA.
import { readFileSync, statSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import { createSecureContext, type TLSSocket } from "node:tls";
import { urlToHttpOptions } from "node:url";
import { parseResponse } from "../bigints";
import type { Signal } from "./signal";
import { TIMED_OUT } from "./tasks";

/** Nodes close a connection after 30 s without a request. */
const IDLE_MS = 15_000;
/** Covers the TLS handshake too. */
const CONNECT_MS = 2000;
const RESPONSE_BYTES_MAX = 16 * 1024 * 1024;

export interface Exchange {
  method: string;
  path: string;
  headers: Record<string, string | undefined>;
  body?: string;
  signal: Signal;
  /** Called once the request may reach the node. */
  onSent?: () => void;
}

export interface HttpResponse {
  status: number;
  header: (name: string) => string | undefined;
  /** Undefined unless it is JSON. */
  body: unknown;
}

/** The node has an untrusted certificate, or does not use TLS. */
export class HandshakeError extends Error {}

export class Http {
  readonly #plain = new http.Agent({ keepAlive: true, timeout: IDLE_MS });
  readonly #caFile: string | undefined;
  #ca: string | undefined;
  #tls: https.Agent;
  #last: { base: string; options: http.RequestOptions } | undefined;

  constructor(caCert: string | undefined) {
    this.#caFile = caCert;
    this.#ca = caCert && readFileSync(caCert, "latin1");
    this.#tls = tlsAgent(this.#ca);
  }

  /** Replaces the agent if the file has changed, as it does before the nodes get a new CA. */
  #rereadCa(): void {
    try {
      // A pipe can be read only once.
      if (!this.#caFile || !statSync(this.#caFile).isFile()) return;
      const ca = readFileSync(this.#caFile, "latin1");
      if (ca && ca !== this.#ca) [this.#tls, this.#ca] = [tlsAgent(ca), ca];
    } catch {
      // The file may be in the middle of a rotation.
    }
  }

  /** Remembers the last URL, since nearly all requests go to the leader. */
  #parse(base: string): http.RequestOptions {
    if (this.#last?.base !== base) {
      const url = new URL(base);
      this.#last = {
        base,
        options: { ...urlToHttpOptions(url), path: url.pathname.replace(/\/$/, "") },
      };
    }
    return this.#last.options;
  }

  exchange(base: string, exchange: Exchange): Promise<HttpResponse> {
    const { method, path, headers, body, signal, onSent } = exchange;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const { protocol, hostname, port, auth, path: prefix } = this.#parse(base);
      const isTls = protocol === "https:";
      const agent = isTls ? this.#tls : this.#plain;
      const request = (isTls ? https : http).request({
        hostname,
        port,
        auth,
        method,
        // Not part of the URL, which would resolve a name such as "..".
        path: prefix + path,
        headers: Object.fromEntries(Object.entries(headers).filter(([, value]) => value)),
        agent,
      });
      let timer: NodeJS.Timeout | undefined;
      const fail = (error: Error) => {
        clearTimeout(timer);
        reject(error);
        request.destroy();
      };
      signal.onAbort(fail);
      request.on("socket", (socket: Socket) => {
        const isReady = isTls ? (socket as TLSSocket).authorized : !socket.connecting;
        if (isReady || request.reusedSocket) return onSent?.();
        timer = setTimeout(fail, CONNECT_MS, TIMED_OUT);
        socket.once(isTls ? "secureConnect" : "connect", () => {
          clearTimeout(timer);
          onSent?.();
        });
      });
      request.on("response", (response) => read(response, resolve, fail));
      request.on("error", (error: NodeJS.ErrnoException) => {
        const isRejected = (request.socket as TLSSocket | null)?.authorizationError;
        if (isRejected) this.#rereadCa();
        if (isRejected && agent !== this.#tls) {
          clearTimeout(timer);
          return resolve(this.exchange(base, exchange));
        }
        fail(isRejected || error.code === "EPROTO" ? new HandshakeError(error.message) : error);
      });
      request.end(body);
    });
  }
}

function tlsAgent(ca: string | undefined): https.Agent {
  const secureContext = ca ? createSecureContext({ ca }) : undefined;
  return new https.Agent({ keepAlive: true, timeout: IDLE_MS, secureContext });
}

function read(
  response: http.IncomingMessage,
  resolve: (response: HttpResponse) => void,
  fail: (error: Error) => void,
): void {
  const chunks: Buffer[] = [];
  let size = 0;
  response.on("error", fail).on("data", (chunk: Buffer) => {
    size += chunk.length;
    if (size > RESPONSE_BYTES_MAX) fail(new Error("the response is too large"));
    else chunks.push(chunk);
  });
  response.on("end", () =>
    resolve({
      status: response.statusCode ?? 0,
      header: (name) => response.headers[name]?.toString(),
      body: parseResponse(Buffer.concat(chunks).toString()),
    }),
  );
}
