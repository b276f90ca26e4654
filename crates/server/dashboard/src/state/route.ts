import { type Query, resource, withQuery } from "../api/http";
import { createStore } from "./store";
import { mayLeave } from "./unsaved";

/** The pools and the quotas were each once the home page, and bookmarks have their parameters. */
function homePath(query: Query) {
  const has = (...names: string[]) => names.some((name) => name in query);
  if (has("search", "sort", "order", "page")) return "pools";
  return has("name", "view") ? "quotas" : "overview";
}

function parse() {
  const [given, search] = location.hash.slice(2).split("?");
  const query = Object.fromEntries(new URLSearchParams(search));
  const path = given || homePath(query);
  const [section = "", id = "", view = "", tenant = ""] = path.split("/");
  try {
    return {
      path,
      section,
      id: decodeURIComponent(id),
      view,
      tenant: decodeURIComponent(tenant),
      query,
    };
  } catch {
    return { path, section: "unknown", id: "", view: "", tenant: "", query };
  }
}

export const route = createStore(parse());
addEventListener("hashchange", ({ oldURL }) => {
  if (mayLeave()) route.set(parse());
  // The browser has moved already. Replacing its entry would lose the page that Back leads to.
  else history.pushState(null, "", oldURL);
});

export const href = (section: string, id: string) => `#/${resource(section, id)}`;

export const editorHref = (event: string) => `${href("events", event)}/edit`;

export const tenantHref = (quota: string, tenant: string) =>
  `${href("quotas", quota)}/${resource("tenants", tenant)}`;

/** The jobs of an event, a pool, a quota or a tenant. */
export type JobScope = { event?: string; pool?: string; quota?: string; tenant?: string };

export const scopeOf = ({ id, quota }: { id: string; quota?: string }): JobScope =>
  quota ? { quota } : { pool: id };

export const UNRESOLVED = { result: "failed", retried: "false", dismissed: "false" };

/** The jobs that `recent_failures` counts. */
export const failuresHref = (scope?: JobScope) =>
  withQuery("#/jobs", { ...scope, ...UNRESOLVED, since: "24h" });

/** Keeps filters in the URL, so that a view can be bookmarked. */
export function setQuery(changes: Query) {
  const { path, query } = route.get();
  history.replaceState(null, "", withQuery(`#/${path}`, { ...query, ...changes }));
  route.set(parse());
}
