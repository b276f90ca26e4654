import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { request, toApiError } from "../api/http";
import { duration, words } from "../format";
import { useNow } from "../state/clock";
import { route } from "../state/route";
import { refreshSession, session } from "../state/session";
import { heartbeat, rejection, resetHeartbeat, visible } from "../state/stream";
import { theme, toggleTheme } from "../state/theme";
import { closeDialog, notify, Overlays } from "./dialog";
import { Badge } from "./values";

const STALE_AFTER_MS = 5000;

function useStaleness() {
  useNow();
  const { at, status } = heartbeat.use();
  const silentMs = performance.now() - at;
  const ageMs = silentMs + (status?.age_ms ?? 0);
  const rejected = rejection.use();
  // A tab that returns from the background needs a moment to reconnect.
  const isVisible = visible.use();
  const shownAt = useMemo(() => performance.now(), [isVisible]);
  if (!isVisible || performance.now() - shownAt < 1000) return undefined;
  if (rejected) return { ageMs, reason: `The node rejected live updates: ${rejected.detail}.` };
  if (silentMs > STALE_AFTER_MS)
    return { ageMs, reason: "The node is not responding. Reconnecting…" };
  if (!status?.stale) return undefined;
  return {
    ageMs,
    reason: status.has_leader ? "This node is behind the leader." : "This node has no leader.",
  };
}

function LiveBadge() {
  if (useStaleness()) return <Badge tone="bad">● Stale</Badge>;
  return heartbeat.get().status ? <Badge tone="good">● Live</Badge> : <Badge>Connecting</Badge>;
}

function StaleBanner() {
  const stale = useStaleness();
  return stale ? (
    <p class="banner bad">
      <span role="alert">
        <b>Data is stale.</b> {stale.reason}
      </span>{" "}
      Last current {duration(stale.ageMs / 1000)} ago.
    </p>
  ) : null;
}

function Account() {
  const { key, role, auth } = session.use() ?? {};
  if (!key) return auth === "optional" ? <a href="#/login">Log in</a> : null;
  const logOut = () =>
    void request("DELETE", "session")
      .then(refreshSession)
      .catch((error) => notify(toApiError(error).message));
  return (
    <>
      <span class="account muted">
        {key} · {role}
      </span>
      <button class="small" onClick={logOut}>
        Log out
      </button>
    </>
  );
}

function ThemeButton() {
  const label = `Use the ${theme.use() === "dark" ? "light" : "dark"} theme`;
  return (
    <button class="small" aria-label={label} title={label} onClick={toggleTheme}>
      <svg viewBox="0 0 16 16" width="16" height="20" aria-hidden="true">
        <circle cx="8" cy="8" r="6.5" fill="none" stroke="currentColor" />
        <path d="M8 1.5a6.5 6.5 0 0 1 0 13z" fill="currentColor" />
      </svg>
    </button>
  );
}

export function Shell({ children }: { children: ComponentChildren }) {
  const { section, path } = route.use();
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(resetHeartbeat, []);
  useLayoutEffect(() => {
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
    return closeDialog;
  }, [path]);
  return (
    <>
      <div class="top">
        <header>
          <a class="brand" href="#/pools">
            <img src="assets/icon.svg" alt="" />
            fermata
          </a>
          <nav class="tabs" aria-label="Main">
            {["pools", "quotas", "jobs", "events", "cluster", "system"].map((name) => (
              <a key={name} href={`#/${name}`} aria-current={name === section ? "page" : undefined}>
                {words(name)}
              </a>
            ))}
          </nav>
          <div class="actions">
            <LiveBadge />
            <ThemeButton />
            <Account />
          </div>
        </header>
        <StaleBanner />
      </div>
      <main ref={main} tabIndex={-1} class="stack">
        {children}
      </main>
      <Overlays />
    </>
  );
}
