// The worker thread's pool of connections.
import { readFileSync, statSync } from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";
import { parseResponse } from "../base/bigints";
import { TIMED_OUT } from "../base/deadlines";
import type { Signal } from "../base/signal";
import type { RawResponse } from "../base/thread-messages";
import {
  ConnectTimeout,
  HandshakeError,
  HttpConnection,
  type HttpRequest,
  IDLE_MS,
} from "./connection";

/** A connection that has expired by then is closed. */
const SILENCE_MS = IDLE_MS + 1000;

export interface HttpResponse {
  status: number;
  header: (name: string) => string | undefined;
  /** Undefined unless it is JSON. */
  body: unknown;
  keepsAlive: boolean;
}

export function decodeResponse({ status, headers, text, keepsAlive }: RawResponse): HttpResponse {
  return { status, header: (name) => headers.get(name), body: parseResponse(text), keepsAlive };
}

export class Http {
  readonly #caFile: string | undefined;
  #ca: string | undefined;
  #secureContext: SecureContext | undefined;
  /** By URL, with the one that was used last at the end, so that surplus ones expire. */
  readonly #idle = new Map<string, HttpConnection[]>();

  constructor(caCert: string | undefined) {
    this.#caFile = caCert;
    if (caCert) this.#trust(readFileSync(caCert, "latin1"));
  }

  /** `onSent` is called once the request may reach the node. */
  exchange(
    url: string,
    request: HttpRequest,
    signal: Signal,
    onSent?: () => void,
  ): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const context = this.#secureContext;
      const connection = this.#takeIdle(url) ?? new HttpConnection(url, context, SILENCE_MS);
      let hasEnded = false;
      // Afterwards the connection may carry another request.
      signal.onAbort((reason) => hasEnded || connection.close(reason));
      const onEnd = (outcome: RawResponse | Error) => {
        hasEnded = true;
        if (!(outcome instanceof Error)) {
          if (connection.isReady) this.#addIdle(url, connection);
          else connection.close();
          resolve(decodeResponse(outcome));
        } else if (outcome instanceof HandshakeError && this.#rereadCa() !== context) {
          resolve(this.exchange(url, request, signal, onSent));
        } else reject(outcome instanceof ConnectTimeout ? TIMED_OUT : outcome);
      };
      connection.send(request, { onSent, onEnd });
    });
  }

  #takeIdle(url: string): HttpConnection | undefined {
    const idle = this.#idle.get(url);
    for (let connection; (connection = idle?.pop()); connection.close()) {
      if (connection.isReady) return connection;
    }
    return undefined;
  }

  #addIdle(url: string, connection: HttpConnection): void {
    const idle = this.#idle.get(url);
    if (idle) idle.push(connection);
    else this.#idle.set(url, [connection]);
  }

  #trust(ca: string): void {
    [this.#secureContext, this.#ca] = [createSecureContext({ ca }), ca];
  }

  /** Returns a new context if the file has changed, as it does before the nodes get a new CA. */
  #rereadCa(): SecureContext | undefined {
    try {
      // A pipe can be read only once.
      const isFile = this.#caFile && statSync(this.#caFile).isFile();
      const ca = isFile && readFileSync(this.#caFile, "latin1");
      if (ca && ca !== this.#ca) this.#trust(ca);
    } catch {
      // The file may be in the middle of a rotation.
    }
    return this.#secureContext;
  }
}
