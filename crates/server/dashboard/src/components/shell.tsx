import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { type ApiError, get, request, toApiError } from "../api/http";
import type { Cluster } from "../api/types";
import { words } from "../format";
import { usePoll } from "../state/poll";
import { route } from "../state/route";
import { readsAll, refreshSession, session } from "../state/session";
import { resetHeartbeat } from "../state/stream";
import { theme, toggleTheme } from "../state/theme";
import { useEventTitleUpdates } from "../state/titles";
import { HealthBanner, LiveBadge, SecurityWarnings } from "./banners";
import { closeDialog, dialog, FormDialog, Overlays } from "./dialog";

const SECTIONS = [
  "overview",
  "jobs",
  "events",
  "pools",
  "quotas",
  "overrides",
  "cluster",
  "system",
];

async function logOut() {
  await request("DELETE", "session");
  await refreshSession();
}

function LogoutFailed({ error }: { error: ApiError }) {
  return (
    <FormDialog title="Logout failed" submit="Try again" onSubmit={logOut} error={error}>
      <p>You may still be logged in. Try again before you leave this browser.</p>
    </FormDialog>
  );
}

function Account() {
  const { key, role, auth, read } = session.use() ?? {};
  if (!key) return auth === "optional" ? <a href="#/login">Log in</a> : null;
  const report = (error: unknown) => dialog.set(<LogoutFailed error={toApiError(error)} />);
  return (
    <>
      <span class="account muted">
        {key} · {role}
        {!readsAll(read) && " · own work only"}
      </span>
      <button class="small" onClick={() => void logOut().catch(report)}>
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
  const cluster = usePoll<Cluster>("cluster", get, 60_000).data;
  useEventTitleUpdates();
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
          <a class="brand" href="#/">
            <img src="assets/icon.svg" alt="" />
            fermata
          </a>
          <nav class="tabs" aria-label="Main">
            {SECTIONS.map((name) => (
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
        <section aria-label="Health">
          <HealthBanner cluster={cluster} />
        </section>
      </div>
      <main ref={main} tabIndex={-1} class="stack">
        <SecurityWarnings cluster={cluster} />
        {children}
      </main>
      <Overlays />
    </>
  );
}
