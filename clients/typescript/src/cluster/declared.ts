// Sends the limits that the code declares to the cluster, before their quota is used.
import { encodeDefinition, type QuotaDefinition } from "../base/quota-definition";
import {
  type ApiRequest,
  type Operations,
  quotaPath,
  type StoredQuota,
} from "../base/thread-messages";
import { now } from "../base/time";
import { ApiError } from "../errors";

/** How long uses fail with a rejection before the declaration is sent again. */
const REJECTION_MS = 2000;
/** How many of a quota's declarations are remembered. Sending one again changes nothing. */
const KNOWN_MAX = 100;

/** Each declaration is JSON text. */
interface Declarations {
  quota: string;
  latest: string;
  parents: string[];
  known: Set<string>;
  unsent: Set<string>;
  /** The cluster that has accepted the latest one. */
  storedIn?: object;
  storedAt: number;
  rejection?: { body: string; error: ApiError; until: number };
}

/** What this needs of a session. */
interface Sender {
  readonly clusterIdentity: object;
  request<T>(request: ApiRequest): Promise<T>;
  call(type: "declare", args: Operations["declare"][0], signal?: AbortSignal): Promise<StoredQuota>;
  warnRarely(message: string): void;
}

interface UseOptions {
  signal?: AbortSignal;
  deadline?: number;
  /** If false, it also works with a key that may not declare, as a charge or a billing key must. */
  limited?: boolean;
}

/** @internal */
export class Declared {
  readonly #quotas = new Map<string, Declarations>();

  constructor(private readonly session: Sender) {}

  add(quota: string, definition: QuotaDefinition): void {
    const limits = encodeDefinition(definition);
    const latest = JSON.stringify({ ...limits, revision: undefined });
    const parents = limits.parents ?? [];
    const declared: Declarations = this.#quotas.get(quota) ?? {
      quota,
      latest,
      parents,
      known: new Set(),
      unsent: new Set(),
      storedAt: -Infinity,
    };
    this.#quotas.set(quota, Object.assign(declared, { latest, parents }));
    const { known, unsent, rejection } = declared;
    if (known.has(latest)) return;
    // The code has replaced the rejected one, which must not fail the uses for ever.
    if (rejection) for (const set of [known, unsent]) set.delete(rejection.body);
    declared.rejection = undefined;
    if (known.size >= KNOWN_MAX) known.clear();
    for (const set of [known, unsent]) set.add(latest);
  }

  has(quota: string): boolean {
    return this.#quotas.has(quota);
  }

  /** Runs an operation once the declarations of its quota are stored. */
  withQuota<T>(quota: string, use: () => Promise<T>, options?: UseOptions): Promise<T> {
    return this.#quotas.has(quota) ? this.#withQuota(this.#lineage(quota), use, options) : use();
  }

  async define(quota: string, definition: QuotaDefinition): Promise<void> {
    const limits = encodeDefinition(definition);
    const [path, body] = [quotaPath(quota), JSON.stringify(limits)];
    // With a revision, it is a stored quota that was read and edited. That has an admin's limits
    // too, which must not count as the code's.
    const isReplacement = (limits as { revision?: number }).revision != null;
    const stored = await this.session.request<StoredQuota>(
      isReplacement
        ? { method: "PUT", path, body }
        : { method: "POST", path: `${path}/define`, body },
    );
    this.#logWarnings(quota, stored);
    const declared = this.#quotas.get(quota);
    // An earlier declaration must not lower what this has raised.
    declared?.unsent.clear();
    if (declared) this.#noteStored(declared);
  }

  async #withQuota<T>(lineage: Declarations[], use: () => Promise<T>, options: UseOptions = {}) {
    if (!lineage.every(this.#isStored)) {
      await this.#store(lineage, options).catch((error) => {
        const isForbidden = error instanceof ApiError && error.status === 403;
        if (!isForbidden || (options.limited ?? true)) throw error;
      });
    }
    const began = now();
    try {
      return await use();
    } catch (error) {
      if (!(error instanceof ApiError && error.code === "unknown_pool")) throw error;
    }
    // A concurrent caller may have created them again already.
    for (const declared of lineage) if (declared.storedAt <= began) declared.storedIn = undefined;
    await this.#store(lineage, options);
    return use();
  }

  /** The declared parents first, because they may never be used directly. */
  #lineage(quota: string, visited = new Set<string>()): Declarations[] {
    const declared = this.#quotas.get(quota);
    if (!declared || visited.has(quota)) return [];
    visited.add(quota);
    return [...declared.parents.flatMap((parent) => this.#lineage(parent, visited)), declared];
  }

  readonly #isStored = ({ storedIn, unsent }: Declarations) =>
    unsent.size === 0 && storedIn === this.session.clusterIdentity;

  async #store(lineage: Declarations[], options: UseOptions): Promise<void> {
    for (const declared of lineage)
      while (!this.#isStored(declared)) await this.#send(declared, options);
  }

  /** The worker thread sends one request for all concurrent callers. */
  async #send(declared: Declarations, { signal, deadline = Infinity }: UseOptions): Promise<void> {
    const { quota, rejection, unsent } = declared;
    if (rejection && now() < rejection.until) throw rejection.error;
    const [body = declared.latest] = unsent;
    try {
      this.#logWarnings(quota, await this.session.call("declare", [quota, body, deadline], signal));
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (error.status !== 403 || error.field !== "quota") {
        declared.rejection = { body, error, until: now() + REJECTION_MS };
        throw error;
      }
      // The key is bound to other quotas, such as a child of this one, whose uses must go on.
      this.session.warnRarely(
        `quota "${quota}": its declared limits are not checked: ${error.detail}`,
      );
    }
    unsent.delete(body);
    this.#noteStored(declared);
  }

  #noteStored(declared: Declarations): void {
    const storedIn = this.session.clusterIdentity;
    if (declared.storedIn !== storedIn)
      declared.known = new Set([declared.latest, ...declared.unsent]);
    Object.assign(declared, { storedIn, storedAt: now(), rejection: undefined });
  }

  #logWarnings(quota: string, { usage }: StoredQuota): void {
    for (const { message } of usage?.warnings ?? [])
      this.session.warnRarely(`quota "${quota}": ${message}`);
  }
}
