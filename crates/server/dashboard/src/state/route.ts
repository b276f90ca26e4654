import { type Query, resource, withQuery } from "../api/http";
import { createStore } from "./store";

function parse() {
  const [given, search] = location.hash.slice(2).split("?");
  const query = Object.fromEntries(new URLSearchParams(search));
  // The pools were once the home page, and bookmarks of it have their parameters.
  const home = ["search", "sort", "order", "page"].some((it) => it in query) ? "pools" : "quotas";
  const path = given || home;
  const [section = "", id = ""] = path.split("/");
  try {
    return { path, section, id: decodeURIComponent(id), query };
  } catch {
    return { path, section: "unknown", id: "", query };
  }
}

export const route = createStore(parse());
addEventListener("hashchange", () => route.set(parse()));

export const href = (section: string, id: string) => `#/${resource(section, id)}`;

/** The jobs that a pool's `recent_failures` counts, or those of all pools. */
export const failuresHref = (pool?: string) =>
  withQuery("#/jobs", { pool, result: "failed", retried: "false", since: "24h" });

/** Keeps filters in the URL, so that a view can be bookmarked. */
export function setQuery(changes: Query) {
  const { path, query } = route.get();
  history.replaceState(null, "", withQuery(`#/${path}`, { ...query, ...changes }));
  route.set(parse());
}
