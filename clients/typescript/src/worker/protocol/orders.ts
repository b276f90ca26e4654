// What the worker's state machine tells its driver to do.
import type { Offer, Stop } from "../../base/handler-messages";
import type { Completion, Follow, Reference } from "./events";

/** Names a job and the number of its attempt. */
export type Key = string;
export type PollKind = "long_poll" | "report";

export interface Reports {
  started?: Reference[];
  completed?: Completion[];
  no_retry?: Reference[];
  returned?: Reference[];
  run_ahead?: true;
}

export interface PollBody extends Reports {
  number: number;
  wait_ms: number;
  holds: Reference[];
  draining: boolean;
  busy?: true;
  requeue?: true;
  output?: Follow[];
}

/** Send it once. The driver adds `incarnation`, `progress` and the text of each entry of `output`. */
export interface Poll {
  type: "poll";
  kind: PollKind;
  body: PollBody;
  /** For the response, after the poll's wait. */
  timeoutMs: number;
  resultBytes: number;
  mustListProgress: boolean;
}

/** The last order. */
export interface Finish {
  type: "finish";
  outcome: "leave" | "standby" | "rejected";
  /** For the request to leave. */
  holds: Reference[] | undefined;
  failure: string | undefined;
  notRequeued: number;
  unreported: number;
}

export type Topic = "unreachable" | "standby" | "too_large" | "result" | "stopping" | "overdue";

export type Order =
  | Poll
  // Register the worker again. No poll of this kind follows until that has succeeded.
  | { type: "register"; kind: PollKind }
  | { type: "start"; key: Key; offer: Offer; traceparent: string | undefined }
  // Tell the handler. It is ordered once for each reason.
  | { type: "stop"; key: Key; reason: Stop }
  | { type: "kill"; key: Key }
  // Wake the handler that has declined a retry.
  | { type: "decline_result"; key: Key; isStored: boolean }
  // Send the attempt's children.
  | { type: "upload"; key: Key }
  // End the upload, and describe the completion with the attempt's output and this cause.
  | { type: "fail_upload"; key: Key; completion: Completion; cause: string }
  // Free the output of an attempt that has ended, and end its upload.
  | { type: "forget"; key: Key }
  | { type: "warn"; topic: Topic; message: string }
  // End the process, because nothing else stops its handlers. At the lease's end, report nothing.
  | { type: "exit"; cause: "lease" | "overdue"; keys: Key[]; why: string }
  | Finish;
