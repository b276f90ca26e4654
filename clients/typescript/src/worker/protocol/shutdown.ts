// A worker's last requests: it leaves the cluster, or reports the jobs of a process that it must kill.
import { until } from "../../base/deadlines";
import { Signal } from "../../base/signal";
import type { ApiRequest } from "../../base/thread-messages";
import { now } from "../../base/time";
import { messageOf } from "../../errors";
import { bodyOf } from "../../http/api-response";
import type { Sender } from "../../http/sender";
import type { ForcedExit } from "./forced-exit";
import type { Ledger } from "./ledger";
import type { Live } from "./live";
import type { Polls } from "./polls";
import { type Warn, workerPath } from "./registration";
import { isOwn, resultAtExit } from "./results";

const RESPONSE_WAIT_MS = 3000;

export class Departure {
  constructor(
    private readonly sender: Sender,
    private readonly polls: Polls,
    private readonly ledger: Ledger,
    private readonly live: Live,
  ) {}

  /** Tells the cluster that it need not wait for the lease to end. */
  async leave(warn: Warn): Promise<void> {
    await this.#send([this.#leaveRequest()]).catch((error) =>
      warn(`worker ${this.polls.workerId} failed to leave the cluster: ${messageOf(error)}`),
    );
  }

  async kill(exit: ForcedExit, requeues: boolean): Promise<void> {
    const { polls, ledger } = this;
    // An unreported job counts as lost, so one that is over its time limit would overrun again.
    const reported = [...ledger.running.values()].filter(
      ({ stop }) => exit.canReportAfterwards || stop === "time_limit",
    );
    const interrupted = reported.map((running) => {
      const completion = { job: running.job, attempt: running.attempt, ...resultAtExit(running) };
      return { ...completion, requeue: requeues && isOwn(running.stop ?? "shutdown") };
    });
    for (const completion of interrupted) this.live.finish(completion);
    const reports = polls.finalReports([...ledger.ended.values(), ...interrupted]);
    if (exit.canReportAfterwards) {
      return exit.killAndReport([...reports, this.#leaveRequest()], polls.killedBy);
    }
    // The handlers go on until the cluster has responded. The kill follows any outcome.
    await this.#send(reports).catch(() => {});
    exit.kill(polls.killedBy);
  }

  #send(requests: ApiRequest[]): Promise<void> {
    return until(now() + RESPONSE_WAIT_MS, new Signal(), async (signal) => {
      let response;
      // A rejected report is followed by its repeat without the output.
      for (const request of requests) response = await this.sender.insist(request, { signal });
      if (response) bodyOf(response);
    });
  }

  #leaveRequest(): ApiRequest {
    const { workerId, incarnation, hasCrashed } = this.polls;
    // The cluster refunds what `take_next` has confirmed beyond these, but first drains the worker.
    const holds = hasCrashed ? undefined : this.ledger.begun();
    const body = JSON.stringify({ incarnation, holds });
    return { method: "POST", path: `${workerPath(workerId)}/leave`, body };
  }
}
