// Tells a module that is loaded again from a factory that is called again.
//
// Both declare a new function with the same source text, so only their call stacks differ.

const FRAMES_MAX = 50;
/** What Node.js, Vite and Jest call the function that holds a module's top-level code. */
const MODULE_FUNCTION = /^(|eval|anonymous|Object\.<anonymous>)$/;

interface Frame {
  /** The file, without a query string. */
  path: string;
  /** Changes with the query string and with the file's text. */
  version: string;
  position: string;
  isTopLevel: boolean;
}

/**
 * Where and when a task was declared.
 * @internal
 */
export interface Origin {
  frames: Frame[];
  /** The same object for all declarations until the next microtask. */
  tick: object;
}

let tick: object | undefined;

/** @internal */
export function currentOrigin(): Origin {
  if (!tick) void Promise.resolve().then(() => (tick = undefined));
  return { frames: callSites().map(frameOf), tick: (tick ??= {}) };
}

/** @internal */
export function isReload(earlier: Origin, later: Origin): boolean {
  const hasNewVersion = ({ path, version }: Frame, depth: number) =>
    earlier.frames[depth]?.path === path && earlier.frames[depth].version !== version;
  if (later.frames.some(hasNewVersion)) return true;

  const [before, after] = [loadingModule(earlier), loadingModule(later)];
  if (!before || !after || before.path !== after.path) return false;
  // Node.js evaluates an ES module once for each URL. CommonJS and test runners use paths.
  if (after.path.startsWith("file:")) return false;
  return earlier.tick !== later.tick || before.importers !== after.importers;
}

/** The module whose top-level code has made the declaration, if any has. */
function loadingModule({ frames }: Origin) {
  const depth = frames.findIndex(({ isTopLevel }) => isTopLevel);
  if (depth < 0) return undefined;
  const importers = frames.slice(depth + 1).map(({ path, position }) => `${path}:${position}`);
  return { path: frames[depth]!.path, importers: importers.join() };
}

/** `util.getCallSites` does not say where a function begins. */
function callSites(): NodeJS.CallSite[] {
  // eslint-disable-next-line @typescript-eslint/unbound-method
  const { prepareStackTrace, stackTraceLimit } = Error;
  try {
    Reflect.set(Error, "prepareStackTrace", (_: Error, sites: unknown) => sites);
    Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
    const sites: unknown = new Error().stack;
    // It is text under `--frozen-intrinsics`.
    return Array.isArray(sites) ? (sites as NodeJS.CallSite[]) : [];
  } finally {
    Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
    Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  }
}

/** Bun lacks some of these methods, so there the outermost frame counts as the top level. */
function frameOf(site: Partial<NodeJS.CallSite>, depth: number, all: unknown[]): Frame {
  const [path = "", query = ""] = (site.getScriptNameOrSourceURL?.() ?? "").split("?");
  const line = site.getLineNumber?.() ?? 0;
  // In a minified file every function begins on the first line.
  const beginsFile = site.getEnclosingLineNumber
    ? site.getEnclosingLineNumber() === 1 &&
      (line > 1 || (site.getEnclosingColumnNumber?.() ?? 1) <= 1)
    : depth === all.length - 1;
  return {
    path,
    version: `${query} ${site.getScriptHash?.()}`,
    position: `${line}:${site.getColumnNumber?.()}`,
    isTopLevel: beginsFile && MODULE_FUNCTION.test(site.getFunctionName?.() ?? ""),
  };
}
