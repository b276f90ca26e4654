import { baseUrl } from "../config";
import { now } from "../time";

/** A cluster has at most 15 nodes. */
const LEARNED_MAX = 64;
/** How long to ignore leader hints that point to a failed node. Followers forward meanwhile. */
const HINT_COOLDOWN_MS = 10_000;
/** How long to prefer other nodes to a silent one, since each attempt on it costs a timeout. */
const SILENT_COOLDOWN_MS = 5000;

/** Chooses the node for each request: the presumed leader, or the one that failed longest ago. */
export class Nodes {
  readonly seeds: readonly string[];
  current: string;
  /** The latest term that `follow` has seen. */
  term = 0;
  #asked = 0;
  #clusterId: string | undefined;
  #isBound = false;
  /** When each known node last failed. */
  readonly #failedAt = new Map<string, number>();
  #members = "";
  #requiresTls: boolean;

  constructor(seeds: readonly string[]) {
    this.seeds = seeds;
    this.current = seeds[0] ?? "";
    this.#requiresTls = seeds.some((url) => url.startsWith("https:"));
    for (const url of seeds) this.#failedAt.set(url, -Infinity);
  }

  /** Lets the next configured node that responds decide which cluster is ours. */
  unbind(): void {
    this.#isBound = false;
    this.term = 0;
  }

  /** The ID that keeps a node of another cluster from applying a request. */
  clusterIdFor(url: string): string | undefined {
    return this.#isBound || !this.seeds.includes(url) ? this.#clusterId : undefined;
  }

  failed(url: string, isSilent: boolean): void {
    if (this.#failedAt.has(url))
      this.#failedAt.set(url, now() + (isSilent ? SILENT_COOLDOWN_MS : 0));
    if (url !== this.current) return;
    const [oldest] = [...this.#failedAt].reduce((best, each) => (each[1] < best[1] ? each : best));
    this.current = oldest;
  }

  /** Returns each of the nodes other than `url` in turn. */
  other(url: string): string | undefined {
    const others = [...this.#failedAt.keys()].filter((it) => it !== url);
    return others[this.#asked++ % others.length];
  }

  /** Moves to the leader of a later term, unless that is `url`. Returns whether it did. */
  follow(url: string, term: unknown, advertised: unknown): boolean {
    if (typeof term !== "number" || term <= this.term || typeof advertised !== "string")
      return false;
    this.term = term;
    const leader = this.#add(advertised);
    if (!leader || leader === url) return false;
    this.current = leader;
    return true;
  }

  /** Records what a response from `url` says about the cluster. */
  learn(url: string, header: (name: string) => string | undefined): void {
    if (!this.#isBound && header("fermata-cluster")) {
      this.#clusterId = header("fermata-cluster");
      this.#isBound = true;
    }
    this.#requiresTls ||= url.startsWith("https:");
    const members = header("fermata-members");
    if (members && members !== this.#members) {
      this.#members = members;
      const kept = new Set([...this.seeds, url, ...members.split(",").map((it) => this.#add(it))]);
      for (const known of this.#failedAt.keys()) if (!kept.has(known)) this.#failedAt.delete(known);
    }
    const hint = header("fermata-leader");
    const leader = hint && this.#add(hint);
    if (leader && (this.#failedAt.get(leader) ?? Infinity) < now() - HINT_COOLDOWN_MS) {
      this.current = leader;
    }
  }

  /** Adds an advertised URL. It never makes a client that uses TLS send its key in plain text. */
  #add(advertised: string): string | undefined {
    let url;
    try {
      url = baseUrl(this.#requiresTls ? advertised.replace(/^\s*http:/i, "https:") : advertised);
    } catch {
      return undefined;
    }
    if (!this.#failedAt.has(url) && this.#failedAt.size < this.seeds.length + LEARNED_MAX) {
      this.#failedAt.set(url, -Infinity);
    }
    return url;
  }
}
