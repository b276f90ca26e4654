import { useEffect } from "preact/hooks";
import { get } from "../api/http";
import type { EventDefinition, Page } from "../api/types";
import { usePoll } from "./poll";
import { createStore } from "./store";

const INTERVAL_MS = 60_000;

/** The titles of the first 1,000 events, by ID. Jobs and pools name only the ID. */
export const eventTitles = createStore(new Map<string, string | null | undefined>());

export function useEventTitleUpdates() {
  const { data } = usePoll<Page<EventDefinition>>("events?limit=1000", get, INTERVAL_MS);
  useEffect(() => eventTitles.set(new Map(data?.items.map((it) => [it.id, it.title]))), [data]);
}
