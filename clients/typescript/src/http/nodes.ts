import { now } from "../base/time";
import { baseUrl } from "../config";

/** A cluster has at most 15 nodes. */
const LEARNED_MAX = 64;
/** How long to ignore leader hints that point to a failed node. Followers forward meanwhile. */
const HINT_COOLDOWN_MS = 10_000;
/** How long to prefer other nodes to a silent one, since each attempt on it costs a timeout. */
const SILENT_COOLDOWN_MS = 5000;
/** How long our cluster gets to respond once a seed has named another. */
const REPLACED_AFTER_MS = 5000;

/**
 * Chooses the node for each request: the presumed leader, or the one that failed longest ago. An
 * advertised URL may be unreachable from here, so it must first respond to a probe.
 */
export class Nodes {
  readonly seeds: readonly string[];
  current: string;
  /** The latest term that `follow` has seen. */
  term = 0;
  /** Keeps a node of another cluster from applying a request. */
  clusterId: string | undefined;
  /** How many times the cluster was replaced. */
  epoch = 0;
  #asked = 0;
  #foreignSince = Infinity;
  readonly #proven = new Set<string>();
  /** When each known node last failed. */
  readonly #failedAt = new Map<string, number>();
  #members = "";
  #requiresTls: boolean;

  constructor(
    seeds: readonly string[],
    private readonly probe: (url: string) => void,
  ) {
    this.seeds = seeds;
    this.current = seeds[0] ?? "";
    this.#requiresTls = seeds.some((url) => url.startsWith("https:"));
    for (const url of seeds) this.#failedAt.set(url, -Infinity);
  }

  /** Records a response of another cluster, which replaces ours if ours stays silent. */
  adopt(url: string, named: string | undefined, limitMs: number): void {
    if (!named || named === this.clusterId || !this.seeds.includes(url)) return;
    this.#foreignSince = Math.min(this.#foreignSince, now());
    // The call that finds the replacement has time left to use it.
    if (now() < this.#foreignSince + Math.min(REPLACED_AFTER_MS, limitMs / 2)) return;
    this.epoch++;
    this.clusterId = named;
    this.current = url;
    this.term = 0;
    this.#members = "";
    this.#foreignSince = Infinity;
    this.#proven.clear();
    this.#keep(this.seeds);
  }

  responded(url: string): void {
    this.#proven.add(url);
  }

  /** Prepares for a request that may need another node. */
  probeOthers(): void {
    for (const url of this.#failedAt.keys()) if (!this.#isUsable(url)) this.probe(url);
  }

  /** The usable node that follows `url`, which is `url` itself if there is no other. */
  after(url: string): string {
    const usable = [...this.#failedAt.keys()].filter((it) => this.#isUsable(it));
    return usable[(usable.indexOf(url) + 1) % usable.length] ?? url;
  }

  #isUsable(url: string): boolean {
    return this.#proven.has(url) || this.seeds.includes(url);
  }

  failed(url: string, isSilent: boolean): void {
    if (this.#failedAt.has(url))
      this.#failedAt.set(url, now() + (isSilent ? SILENT_COOLDOWN_MS : 0));
    this.#proven.delete(url);
    if (url !== this.current) return;
    const usable = [...this.#failedAt].filter(([it]) => this.#isUsable(it));
    const [oldest] = usable.reduce((best, each) => (each[1] < best[1] ? each : best));
    this.current = oldest;
  }

  /** Returns each of the nodes other than `url` in turn. */
  other(url: string): string | undefined {
    const others = [...this.#failedAt.keys()].filter((it) => it !== url);
    return others[this.#asked++ % others.length];
  }

  /** Leaves `url`, and returns true, if `witness` names another leader in a later term. */
  follow(url: string, witness: string, term: unknown, advertised: unknown): boolean {
    if (typeof term !== "number" || term <= this.term || typeof advertised !== "string")
      return false;
    this.term = term;
    const leader = this.#add(advertised);
    if (!leader || leader === url) return false;
    this.current = this.#proven.has(leader) ? leader : witness;
    return true;
  }

  /** Records what a response from `url` says about the cluster. */
  learn(url: string, header: (name: string) => string | undefined): void {
    const named = header("fermata-cluster");
    this.clusterId ??= named;
    // A late response of a cluster that was replaced.
    if (named && named !== this.clusterId) return;
    if (named) this.#foreignSince = Infinity;
    this.#proven.add(url);
    this.#requiresTls ||= url.startsWith("https:");
    const members = header("fermata-members");
    if (members && members !== this.#members) {
      this.#members = members;
      this.#keep([...this.seeds, url, ...members.split(",").map((it) => this.#add(it))]);
    }
    const hint = header("fermata-leader");
    const leader = hint && this.#add(hint);
    if (leader && (this.#failedAt.get(leader) ?? Infinity) < now() - HINT_COOLDOWN_MS) {
      if (this.#proven.has(leader)) this.current = leader;
      else this.probe(leader);
    }
  }

  #keep(urls: readonly (string | undefined)[]): void {
    for (const known of this.#failedAt.keys()) {
      if (urls.includes(known)) continue;
      this.#failedAt.delete(known);
      this.#proven.delete(known);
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
