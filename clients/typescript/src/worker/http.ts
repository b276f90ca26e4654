// One HTTP exchange. It uses node:http because `fetch` cannot be given a CA.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import { createSecureContext, type TLSSocket } from "node:tls";
import { parseJson } from "../json";
import { TIMED_OUT } from "./tasks";

/** Nodes close a connection after 30 s without a request. */
const IDLE_MS = 20_000;
/** Covers the TLS handshake too. */
const CONNECT_MS = 2000;
const RESPONSE_BYTES_MAX = 16 * 1024 * 1024;

export interface Exchange {
  method: string;
  path: string;
  headers: Record<string, string | undefined>;
  body?: string;
  signal: AbortSignal;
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
  readonly #tls: https.Agent;

  constructor(caCert: string | undefined) {
    const secureContext = caCert ? createSecureContext({ ca: readFileSync(caCert) }) : undefined;
    this.#tls = new https.Agent({ keepAlive: true, timeout: IDLE_MS, secureContext });
  }

  async exchange(base: string, exchange: Exchange): Promise<HttpResponse> {
    const response = await this.#request(new URL(base), exchange);
    const chunks: Buffer[] = [];
    let size = 0;
    for await (const chunk of response as AsyncIterable<Buffer>) {
      size += chunk.length;
      if (size > RESPONSE_BYTES_MAX) throw new Error("the response is too large");
      chunks.push(chunk);
    }
    return {
      status: response.statusCode ?? 0,
      header: (name) => response.headers[name]?.toString(),
      body: parseJson(Buffer.concat(chunks).toString()),
    };
  }

  #request(url: URL, { method, path, headers, body, signal, onSent }: Exchange) {
    signal.throwIfAborted();
    const isTls = url.protocol === "https:";
    const request = (isTls ? https : http).request(url, {
      method,
      // Not part of the URL, which would resolve a name such as "..".
      path: url.pathname.replace(/\/$/, "") + path,
      headers: Object.fromEntries(Object.entries(headers).filter(([, value]) => value)),
      agent: isTls ? this.#tls : this.#plain,
      signal,
    });
    return new Promise<http.IncomingMessage>((resolve, reject) => {
      const timer = setTimeout(() => request.destroy(TIMED_OUT), CONNECT_MS);
      const onConnected = () => {
        clearTimeout(timer);
        onSent?.();
      };
      request.on("socket", (socket: Socket) => {
        const isReady = isTls ? (socket as TLSSocket).authorized : !socket.connecting;
        if (isReady || request.reusedSocket) onConnected();
        else socket.once(isTls ? "secureConnect" : "connect", onConnected);
      });
      request.on("response", resolve).on("error", (error: NodeJS.ErrnoException) => {
        clearTimeout(timer);
        const isRejected = (request.socket as TLSSocket | null)?.authorizationError;
        reject(isRejected || error.code === "EPROTO" ? new HandshakeError(error.message) : error);
      });
      request.end(body);
    });
  }
}
