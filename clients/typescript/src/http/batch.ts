// Combines concurrent requests into `POST /v1/batch`. Each keeps its own result, retries and signal.
import { coalesced } from "../base/deadlines";
import { pick } from "../base/json";
import type { Signal } from "../base/signal";
import type { Post } from "../base/thread-messages";
import { now } from "../base/time";
import { type ApiResponse, isFinal, rejection } from "./api-response";
import { batchBody, batchPreferences, GENERATED_IDS, ITEM_LENGTH_MAX, needsOwnRoute } from "./call";
import { Failure, pauseMs, RESPONSE_MS, type Retry } from "./retries";
import type { Sender, SentRequest } from "./sender";

/** With several in flight, the client, the leader and the disks work at the same time. */
const BATCHES_MAX = 2;
/** A batch then stops counting, so that a queued call has time for a slow commit of its own. */
const SLOW_AFTER_MS = 1000;
const ITEMS_MAX = 1000;
/** A request costs as much CPU as dozens of items, so a smaller batch is not worth splitting. */
const SPLIT_ITEMS_MIN = 128;
/** A character has up to three bytes, so a batch stays under 1 MiB. */
const BATCH_LENGTH_MAX = 256 * 1024;

/** Tells a caller that gives up whether it has something to withdraw. */
export interface Delivery {
  /** Whether the request may have reached a node. */
  wasSent: boolean;
  /** The batch that carries it at the moment, which goes on without the caller. */
  batch?: Promise<void>;
  /** The epoch of the cluster that may have applied it. */
  epoch?: number;
}

export interface PostOptions {
  signal?: Signal;
  /** When the caller began to wait, if that was earlier. */
  began?: number;
  /** The shortest time to keep trying, even if the cluster counts as unavailable. */
  persistMs?: number;
  /** Replaces the unavailable timeout. */
  limitMs?: number;
  delivery?: Delivery;
  /** Binds the request to the cluster that got an earlier one. */
  follows?: Delivery;
}

interface Item {
  post: Post;
  options: PostOptions;
  began: number;
  resolve: (response: ApiResponse) => void;
  reject: (error: unknown) => void;
  retry: Retry | undefined;
  /** Set once a whole batch with this item was rejected. */
  isSuspect: boolean;
  /** The epoch of the cluster that may have applied it. */
  epoch?: number;
}

export class Batcher {
  readonly #sender: Sender;
  /** Only renewals have it. They need no commit, and count from when they were sent. */
  readonly #renewalMs: number | undefined;
  #waiting: Item[] = [];
  #batchesInFlight = 0;
  #itemsInFlight = 0;
  /** Batches that failed in a row. */
  #failures = 0;
  #pause: NodeJS.Timeout | undefined;

  constructor(sender: Sender, renewalMs?: number) {
    this.#sender = sender;
    this.#renewalMs = renewalMs;
  }

  /** Repeats a request until it gets a final response. */
  send(post: Post, options: PostOptions = {}): Promise<ApiResponse> {
    return new Promise((resolve, reject) => {
      options.signal?.onAbort(reject);
      this.add(post, options, resolve, reject);
    });
  }

  /** `send` without a promise. After an abort, it may call neither function. */
  add(post: Post, options: PostOptions, resolve: Item["resolve"], reject: Item["reject"]): void {
    if (needsOwnRoute(post)) {
      return void this.#sendAlone(post, options).then(resolve, reject);
    }
    const began = options.began ?? now();
    const retry = undefined;
    this.#waiting.push({ post, options, began, resolve, reject, retry, isSuspect: false });
    this.#flush();
  }

  /** Like `send`, for a request whose first attempt the application's thread has sent. */
  resume(post: Post, sent: SentRequest, signal: Signal): Promise<ApiResponse> {
    return new Promise((resolve, reject) => {
      signal.onAbort(reject);
      this.#sender.throwIfReplaced(sent.epoch);
      const { sentAt: began, epoch } = sent;
      const retry = this.#sender.begin(began, 0, began);
      const options = { signal };
      void this.#run(
        [{ post, options, began, resolve, reject, retry, isSuspect: false, epoch }],
        sent,
      );
    });
  }

  #sendAlone(post: Post, { delivery, follows, ...options }: PostOptions): Promise<ApiResponse> {
    const epoch = (follows ?? delivery)?.epoch;
    const onSent = delivery && (() => (delivery.wasSent = true));
    const prefer = post.hasChosenId ? undefined : GENERATED_IDS;
    return this.#sender.send({ ...post, method: "POST", prefer }, { ...options, onSent, epoch });
  }

  readonly #flush = coalesced(() => {
    while (this.#waiting.length > 0 && this.#batchesInFlight < BATCHES_MAX && !this.#pause) {
      // Equal shares, or a large batch would alternate with a tiny one.
      const waiting = weightOf(this.#waiting.slice(0, BATCHES_MAX * ITEMS_MAX));
      const share = Math.ceil((waiting + this.#itemsInFlight) / BATCHES_MAX);
      const items = this.#next(Math.min(Math.max(share, SPLIT_ITEMS_MIN), ITEMS_MAX));
      if (items.length === 0) continue;
      const batch = this.#run(items);
      for (const { options } of items) if (options.delivery) options.delivery.batch = batch;
    }
  });

  /** Takes the items of the next batch. */
  #next(countMax: number): Item[] {
    const items: Item[] = [];
    const time = now();
    let taken = 0;
    let length = 0;
    let count = 0;
    for (const item of this.#waiting) {
      const { post, options, isSuspect } = item;
      if (count >= countMax || length > BATCH_LENGTH_MAX - ITEM_LENGTH_MAX) break;
      if (items.length > 0 && (isSuspect || items[0]?.isSuspect)) break;
      taken++;
      if (options.signal?.reason) continue;
      try {
        this.#sender.throwIfReplaced(item.epoch ?? (options.follows ?? options.delivery)?.epoch);
        item.retry ??= this.#sender.begin(item.began, options.persistMs, time);
        if (options.limitMs) item.retry.limitMs = options.limitMs;
        items.push(item);
        count += post.weight ?? 1;
        length += post.path.length + (post.body?.length ?? 0);
      } catch (error) {
        item.reject(error);
      }
    }
    this.#waiting.splice(0, taken);
    return items;
  }

  async #run(items: Item[], sent?: SentRequest): Promise<void> {
    this.#batchesInFlight++;
    const weight = weightOf(items);
    this.#itemsInFlight += weight;
    let isCounted = true;
    const makeRoom = () => {
      if (!isCounted) return;
      isCounted = false;
      this.#batchesInFlight--;
      this.#itemsInFlight -= weight;
      this.#flush();
    };
    const timers = [setTimeout(makeRoom, SLOW_AFTER_MS)];
    const hedgedMs = this.#renewalMs ? undefined : this.#sender.hedgedMs;
    for (const item of items) {
      const { retry } = item;
      // The batch goes on for its other items if the time of a retry ends first.
      const leftMs = retry?.failures ? retry.limitMs - retry.failedMs : Infinity;
      if (leftMs < (hedgedMs ?? 0))
        timers.push(setTimeout(() => abandon(item, this.#sender.unavailable()), leftMs));
    }
    const body = batchBody(items.map((it) => it.post));
    const prefer = batchPreferences(items.some((it) => it.post.hasChosenId));
    const onSent = () => {
      for (const { options } of items) if (options.delivery) options.delivery.wasSent = true;
    };
    try {
      const outcome = await this.#sender.attempt(
        { method: "POST", path: "/v1/batch", body, prefer },
        // A full batch gets one more second.
        { responseMs: (this.#renewalMs ?? RESPONSE_MS) + weight, onSent, hedgedMs, sent },
      );
      for (const item of items) {
        item.epoch ??= outcome.epoch;
        if (item.options.delivery) item.options.delivery.epoch ??= outcome.epoch;
      }
      if (outcome instanceof Failure) this.#retryBatch(items, outcome);
      else this.#distribute(items, outcome, outcome.url);
    } catch (error) {
      for (const item of items) item.reject(error);
    }
    for (const { options } of items) if (options.delivery) options.delivery.batch = undefined;
    timers.forEach(clearTimeout);
    makeRoom();
  }

  #distribute(items: Item[], response: ApiResponse, url: string): void {
    this.#failures = 0;
    const { sentAt } = response;
    const responses = pick(response.body, "responses") as (ApiResponse | null)[];
    if (!Array.isArray(responses) || responses.length !== items.length) {
      if (response.status === 400 || response.status === 413) return this.#isolate(items);
      // A 2xx without the items' responses counts as a failure.
      const whole = response.status < 300 ? { ...response, body: undefined } : response;
      return items.forEach((item) => item.resolve(whole));
    }
    const failed: Item[] = [];
    let hasWritten = false;
    let cause: string | undefined;
    items.forEach((item, at) => {
      const { status = 502, body, rate } = responses[at] ?? {};
      // Other rejections can come from a leader that cannot commit.
      hasWritten ||= status < 300 || status === 429;
      if (isFinal(status, body)) return item.resolve({ status, body, sentAt, rate });
      cause ??= rejection(status, body).message;
      failed.push(item);
    });
    if (hasWritten && !this.#renewalMs) this.#sender.outage?.end();
    if (cause === undefined) return;
    // Only these items pause, so that they delay no others.
    const again = this.#charge(failed, this.#sender.failed(url, new Error(cause), sentAt));
    const failures = again[0]?.retry?.failures;
    if (failures) setTimeout(() => this.#requeue(again), pauseMs(failures));
  }

  /** Finds the item for which a batch was rejected, and lets its own route explain why. */
  #isolate(items: Item[]): void {
    if (items.length > 1) {
      for (const item of items) item.isSuspect = true;
      return this.#requeue(items);
    }
    for (const { post, options, resolve, reject } of items) {
      this.#sendAlone(post, options).then(resolve, reject);
    }
  }

  #retryBatch(items: Item[], failure: Failure): void {
    this.#pause ??= setTimeout(() => {
      this.#pause = undefined;
      this.#flush();
    }, pauseMs(++this.#failures));
    this.#requeue(this.#charge(items, failure));
  }

  /** Rejects the items that have run out of time, and returns the others. */
  #charge(items: Item[], failure: Failure): Item[] {
    return items.filter(({ retry, reject }) => {
      const error = retry && this.#sender.charge(retry, failure);
      if (error) reject(error);
      return !error;
    });
  }

  #requeue(items: Item[]): void {
    this.#waiting = items.concat(this.#waiting);
    this.#flush();
  }
}

/** Rejects an item in flight, whose batch must not then give it a second outcome. */
function abandon(item: Item, error: Error): void {
  item.reject(error);
  item.resolve = item.reject = () => {};
}

const weightOf = (items: Item[]) => items.reduce((sum, { post }) => sum + (post.weight ?? 1), 0);
