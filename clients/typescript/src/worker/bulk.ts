// The operations that carry many calls. Each call's outcome is reported as soon as it is known.
import { pick } from "../json";
import { encodeError, type JobView, type Outcomes } from "../protocol";
import { now } from "../time";
import { type Answer, isSuccess, rejection } from "./answer";
import type { Cluster } from "./cluster";
import { Signal } from "./signal";
import { keyed } from "./take";

/** Reports the outcome of the calls from `from` up to, but without, `to`. */
export type Settle<K extends keyof Outcomes> = (
  from: number,
  to: number,
  outcome: Outcomes[K],
) => void;

/** Returns a `settle` that calls `done` once all `calls` have their outcome. */
function counting<K extends keyof Outcomes>(
  calls: number,
  settle: Settle<K>,
  done: () => void,
): Settle<K> {
  return (from, to, outcome) => {
    settle(from, to, outcome);
    calls -= to - from;
    if (calls === 0) done();
  };
}

export function submit(
  cluster: Cluster,
  bodies: string[],
  report: Settle<"submit">,
): Promise<void> {
  return new Promise((resolve) => {
    const settle = counting<"submit">(bodies.length, report, resolve);
    const options = { began: now() };
    bodies.forEach((body, at) =>
      cluster.calls.add(
        { path: "/v1/jobs", body },
        options,
        (answer) => settle(at, at + 1, launched(answer)),
        (error) => settle(at, at + 1, { error: encodeError(error) }),
      ),
    );
  });
}

/** A new job's state is much cheaper to pass on than the job. */
function launched(answer: Answer): Outcomes["submit"] {
  if (!isSuccess(answer)) return { error: rejection(answer.status, answer.body) };
  const job = answer.body as JobView;
  const hasHistory = job.ended_at ?? job.retry_of ?? job.description ?? job.code;
  return job.deduplicated || hasHistory !== undefined ? job : (job.state ?? job);
}

/** Takes now or never. A group of equal takes is one request, of which a part may be granted. */
export function tryTake(
  cluster: Cluster,
  path: string,
  bodies: string[],
  counts: number[],
  signal: Signal,
  report: Settle<"tryTake">,
): Promise<void> {
  return new Promise((resolve, reject) => {
    // A request that is sent alone replaces the listener of its signal.
    const options = { began: now(), signal: new Signal() };
    signal.onAbort((reason) => {
      options.signal.abort(reason);
      reject(reason);
    });
    const calls = counts.reduce((sum, count) => sum + count, 0);
    const settle = counting<"tryTake">(calls, report, resolve);

    const send = (body: string, from: number, to: number, isRest = false) => {
      const onAnswer = (answer: Answer) => {
        const granted = grantedOf(answer, to - from);
        const rate = rateOf(answer);
        if (granted === 0) return settle(from, to, [rejection(answer.status, answer.body), rate]);
        settle(from, from + granted, [undefined, rate]);
        // The others ask again, to get their denial. Against a rate that keeps refilling, a group
        // would in effect wait, so the third round is one of single takes.
        const rest = from + granted;
        if (isRest) for (let at = rest; at < to; at++) send(body, at, at + 1);
        else if (rest < to) send(body, rest, to, true);
      };
      cluster.calls.add(keyed(path, withCount(body, to - from)), options, onAnswer, (error) => {
        cluster.outage?.callFailed(error);
        settle(from, to, [encodeError(error)]);
      });
    };
    let from = 0;
    bodies.forEach((body, at) => send(body, from, (from += counts[at]!)));
  });
}

function rateOf({ rate }: Answer): Outcomes["tryTake"][1] {
  return rate && [rate.unit, rate.limit, rate.remaining, rate.resets_in_ms];
}

function withCount(body: string, count: number): string {
  if (count === 1) return body;
  return body === "{}" ? `{"count":${count}}` : `{"count":${count},${body.slice(1)}`;
}

/** Returns 0 for an error, and for a response that makes no sense. */
function grantedOf(answer: Answer, count: number): number {
  if (!isSuccess(answer)) return 0;
  const granted = count === 1 ? 1 : (pick(answer.body, "granted") as number);
  return Number.isInteger(granted) && granted > 0 && granted <= count ? granted : 0;
}
