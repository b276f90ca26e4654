// The server's clock, advanced between heartbeats by the browser's monotonic clock.
import { createStore } from "./store";

let offsetMs = Date.now() - performance.now();

export const serverNow = () => performance.now() + offsetMs;

export function syncClock(now: string) {
  offsetMs = Date.parse(now) - performance.now();
}

export const inSeconds = (seconds: number) => new Date(serverNow() + seconds * 1000).toISOString();

const tick = createStore(0);
setInterval(() => tick.set(performance.now()), 500);

export function useNow() {
  tick.use();
  return serverNow();
}
