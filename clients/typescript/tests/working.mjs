// A worker whose node offers it given jobs, for the tests of values and children.
import { Fermata } from "fermata-client";
import { eventually, node } from "./stand-in.mjs";

const LEASE = { lease_ms: 150_000, server_timeout_ms: 30_000 };
const results = (list = [], state) => list.map(({ job, attempt }) => ({ job, attempt, state }));

/**
 * Offers one job for each handler, with the handler's name and the fields of `offer`. `respond` can
 * replace any response, and `update(fields)` ends the long poll with those fields. With
 * `task`, the handlers are those of tasks with these options.
 */
export async function working(t, handlers, { offer, respond, task, ...options } = {}) {
  const launches = Object.keys(handlers).map((event) => {
    return { job: event, event, attempt: 1, confirmed: true, ...offer };
  });
  const reply = (fields) => {
    return [200, { ...LEASE, launches: [], started: [], completed: [], stop: [], ...fields }];
  };
  let longPoll;
  const usual = ({ path, body }) => {
    if (path.endsWith("/children")) return [204];
    if (path === "/v1/tasks/declare") return [200, { tasks: [] }];
    if (!path.startsWith("/v1/servers/")) return undefined;
    if (!path.endsWith("/poll")) return [200, { server: { id: "w" } }];
    if (body.wait_ms) return (longPoll = Promise.withResolvers()).promise;
    return reply({ launches: launches.splice(0), completed: results(body.completed, "complete") });
  };
  const headers = { "fermata-members": "http://127.0.0.1:0" };
  const cluster = await node(t, (it) => respond?.(it, reply) || usual(it), headers);
  const warnings = [];
  const fermata = new Fermata({ url: cluster.url, logger: { warn: (it) => warnings.push(it) } });
  const declare = ([name, handler]) => fermata.task(name, task, handler);
  const worker = fermata.worker(task ? Object.entries(handlers).map(declare) : handlers, options);
  const ran = worker.run();
  const polls = () => cluster.bodies("/poll");
  const completions = () => polls().flatMap(({ completed = [] }) => completed);
  t.after(() => worker.drain());
  return {
    ...{ cluster, fermata, worker, ran, warnings, polls, completions },
    result: (job) => eventually(() => completions().find((it) => it.job === job)),
    async update(fields) {
      const { resolve } = await eventually(() => longPoll);
      longPoll = undefined;
      resolve(reply(fields));
    },
    finish: () => (worker.drain(), ran),
  };
}
