// Only compiled, against dist/. Each expected error is a mistake that the compiler must catch.
import {
  Fermata,
  type Job,
  RunningJob,
  type Task,
  type TaskHandler,
  type TaskOptions,
} from "fermata-client";

type Equal<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): {
  is<Expected>(proof: Equal<Actual, Expected>): void;
};

const fermata = new Fermata();

interface Mail {
  to: string;
  cc?: readonly string[];
  sender?: { name: string | null };
}
const send = fermata.task("send", { retries: 1, retryOn: [TypeError] }, async (mail: Mail, job) => {
  typeOf(job.params).is<Mail>(true);
  return { status: 250, to: mail.to };
});
type Sent = { status: number; to: string };

// Params.
await send.submit({ to: "a", cc: ["b"] }, { tenant: "acme", rate: "5/1s" });
send.options({ delayMs: 1000 }).spawn({ to: "a" }, { priority: 1 });
// @ts-expect-error misspelt
await send.submit({ to: "a", ccc: [] });
// @ts-expect-error missing
await send.submit({});
// @ts-expect-error missing
await send.submit();
// @ts-expect-error mistyped
await send.options({ tenant: "acme" }).submit({ to: 1 });
// @ts-expect-error misspelt
send.spawn({ too: "a" });
// @ts-expect-error misspelt
await send.submitMany([{ to: "a" }, { to: "b", ccc: [] }]);
// @ts-expect-error misspelt
await send({ too: "a" });

// Options.
// @ts-expect-error misspelt
fermata.task("t", { retry: 1 }, () => {});
// @ts-expect-error a child has no rate
send.spawn({ to: "a" }, { rate: "1/1s" });
// @ts-expect-error each job needs its own
await send.submitMany([], { id: "one" });

// @ts-expect-error it has no unit
send.spawn({ to: "a" }, { delay: 3000 });

// Values.
typeOf((await (await send.submit({ to: "a" })).wait()).value).is<Sent>(true);
typeOf((await fermata.worker().runUntil(() => send.submit({ to: "a" }))).value).is<Sent>(true);
typeOf(await send.submitMany([{ to: "a" }])).is<Job<Sent>[]>(true);
typeOf(send({ to: "a" }, new RunningJob())).is<Promise<Sent>>(true);
const maybe = fermata.task("maybe", (params: { n?: number }) => params.n);
typeOf(maybe()).is<number | undefined>(true);
typeOf((await maybe.submit()).value).is<number | null>(true);
export const untyped: Job = await send.submit({ to: "a" });

// No params.
const clean = fermata.task("clean", { notify: send, quota: fermata.quota("q") }, async () => {});
typeOf((await clean.submit()).value).is<null>(true);
await clean.submit({}, { tenant: "acme" });
await clean();
clean.spawn();
// @ts-expect-error options are not params
await clean.submit({ tenant: "acme" });
await fermata.task("logs", (_, job) => job.log("hello")).submit();
const paged = fermata.task("paged", ({ size = 10 }: { size?: number } = {}) => size);
await paged.submit();
await paged.submit({ size: 1 });
// @ts-expect-error misspelt
await paged.submit({ sise: 1 });
const again = fermata.task("again", async ({ page }: { page: number }) => {
  await again.submit({ page: page + 1 });
});

// JSON.
type AnyJson = string | number | boolean | null | AnyJson[] | { [key: string]: AnyJson };
interface Tree {
  children: Tree[];
  parent?: Tree;
}
class Point {
  x = 0;
}
class Account {
  close() {}
}
enum Color {
  Red = "red",
}
fermata.task("t", (params: { json: AnyJson; tree: Tree; point: Point; color: Color }) => params);
fermata.task("t", (params: { pair: [string, number]; id: number | bigint }) => params);
fermata.task("t", (params: { ids: (number | bigint)[]; id: string & { brand: 1 } }) => params);
fermata.task("t", (params: { message: string; stack?: string }) => params);
fermata.task("t", (params: Record<string, unknown>) => params.anything);
fermata.task("t", (params: { kind: "a"; a: 1 } | { kind: "b" }) => JSON.parse(params.kind));
fermata.task("t", () => {
  throw new Error("always");
});
// @ts-expect-error it would arrive as a string
fermata.task("t", (params: { day: Date }) => void params);
// @ts-expect-error also deep inside
fermata.task("t", {}, (params: { rows?: { day: Date | null }[] }) => void params);
// @ts-expect-error it would arrive empty
fermata.task("t", (params: { byId: Map<string, number> }) => void params);
// @ts-expect-error it would arrive empty
fermata.task("t", (params: { ids: ReadonlySet<string> }) => void params);
// @ts-expect-error it would lose its method
fermata.task("t", (params: { account: Account }) => void params);
// @ts-expect-error it would be left out
fermata.task("t", (params: { done?: () => void }) => void params);
// @ts-expect-error it would arrive empty
fermata.task("t", (params: { error: Error }) => void params);
// @ts-expect-error a small one would arrive as a number
fermata.task("t", (params: { id: bigint }) => void params);
// @ts-expect-error it would arrive as null
fermata.task("t", (params: { names: (string | undefined)[] }) => void params);
// @ts-expect-error params are an object
fermata.task("t", (params: string) => void params);
// @ts-expect-error params are an object
fermata.task("t", (params: string[]) => void params);
// @ts-expect-error it would arrive as a string
fermata.task("t", async () => ({ at: new Date() }));
// @ts-expect-error it would not be stored
fermata.task("t", () => new Set([1]));

// Generic wrappers.
function logged<P extends object, R>(name: string, work: (params: P) => Promise<R>) {
  return fermata.task(name, { retries: 1 }, async (params: P, job) => {
    job.log("starting");
    return await work(params);
  });
}
const wrapped = logged("wrapped", async ({ id }: { id: number }) => `${id}`);
typeOf((await wrapped.submit({ id: 1 })).value).is<string>(true);
// @ts-expect-error mistyped
await wrapped.submit({ id: "1" });
export function plain<P extends object | void, R>(
  name: string,
  work: (params: P) => R,
): Task<P, R> {
  return fermata.task(name, work);
}
export function explicit<P extends Record<string, unknown>, R>(work: (params: P) => R) {
  return fermata.task<P, R>("t", work);
}
function checked<P extends object, R>(options: TaskOptions, handler: TaskHandler<P, R>) {
  return fermata.task("t", options, handler);
}
await checked({}, (params: { id: number }) => params.id).submit({ id: 1 });
// @ts-expect-error a wrapper that takes a TaskHandler keeps the check
checked({}, (params: { day: Date }) => void params);
export async function enqueue<P extends object, R>(task: Task<P, R>, params: P) {
  task.spawn(params);
  await task.submitMany([params]);
  return task.submit(params, { priority: 1 });
}

// Workers.
fermata.worker();
fermata.worker({ maxJobs: 2 });
fermata.worker([send, clean, maybe], { maxJobs: 2 });
fermata.worker({ sync: (job) => typeOf(job).is<RunningJob>(true) });
// @ts-expect-error misspelt
fermata.worker({ maxJob: 2 });
// @ts-expect-error not a task
fermata.worker([() => {}]);
