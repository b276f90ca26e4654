// The server's clock, advanced between heartbeats by the browser's monotonic clock.
import { createStore } from "./store";

const STEP_MS_MIN = 60_000;

let offsetMs = Date.now() - performance.now();

export const serverNow = () => performance.now() + offsetMs;

/** Counts large corrections, such as the first one in a browser whose clock is wrong. */
export const clockSteps = createStore(0);

export function syncClock(now: string) {
  const stepMs = Date.parse(now) - serverNow();
  offsetMs += stepMs;
  if (Math.abs(stepMs) > STEP_MS_MIN) clockSteps.set(clockSteps.get() + 1);
}

export const inSeconds = (seconds: number) => new Date(serverNow() + seconds * 1000).toISOString();

const tick = createStore(0);
setInterval(() => tick.set(performance.now()), 500);

export function useNow() {
  tick.use();
  return serverNow();
}
