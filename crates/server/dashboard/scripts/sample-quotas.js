// Sample quotas for the screenshots. Their history comes from stepping the nodes' wall clock.
import { execFileSync } from "node:child_process";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const MONTH_S = 30 * 86400;
const directory = mkdtempSync(join(tmpdir(), "fermata-clock-"));
const clockFile = join(directory, "offset");
process.on("exit", () => rmSync(directory, { recursive: true }));

function setClock(secondsAgo) {
  writeFileSync(`${clockFile}.new`, `-${Math.max(0, Math.round(secondsAgo))}`);
  renameSync(`${clockFile}.new`, clockFile);
}

/** The environment of nodes that start a month ago. */
export function pastClock() {
  setClock(MONTH_S);
  return {
    LD_PRELOAD: String(execFileSync("faketime", ["-m", "now", "printenv", "LD_PRELOAD"])).trim(),
    FAKETIME_TIMESTAMP_FILE: clockFile,
    FAKETIME_NO_CACHE: "1",
    FAKETIME_DONT_FAKE_MONOTONIC: "1",
  };
}

const perMinute = (unit, count) => ({ unit, count, per_seconds: 60 });

const QUOTAS = {
  openai: {
    max: 20,
    rates: [
      perMinute("requests", 500),
      perMinute("tokens", 90_000),
      { unit: "tokens", count: 1e8, period: "month", time_zone: "America/Los_Angeles" },
    ],
    per_tenant: { max: 8, rates: [perMinute("tokens", 60_000)] },
  },
  deepl: { rates: [{ unit: "characters", count: 2e7, period: "month" }] },
  hubspot: { max: 5, rates: [perMinute("requests", 600)] },
  mapbox: { rates: [{ count: 100_000, period: "day" }] },
  twilio: { max: 10, rates: [perMinute("messages", 300)] },
};

// Quota, unit, mean cost, tenant.
const TRAFFIC = [
  ["openai", "tokens", 36_000, "acme"],
  ["openai", "tokens", 14_000, "globex"],
  ["openai", "tokens", 4000, "initech"],
  ["openai", "tokens", 2500],
  ["deepl", "characters", 14_000],
  ["hubspot", "requests", 260],
  ["twilio", "messages", 120],
];

/** Defines the quotas, and uses them until the present. */
export async function seedHistory(cluster) {
  for (const [name, quota] of Object.entries(QUOTAS))
    await cluster.api("PUT", `quotas/${name}`, quota);
  await cluster.api("PUT", "settings", { max_clock_step_s: 7200 });
  for (let ago = MONTH_S, step = 0; ago >= 0; ago -= ago > 3600 ? 3600 : 60, step++) {
    setClock(ago);
    await Promise.all(
      TRAFFIC.map(([quota, unit, mean, tenant], index) => {
        const wave =
          1 + 0.35 * Math.sin(step / (4 + index) + index) + 0.15 * Math.sin(step ** 2 + index);
        return cluster.api("POST", `quotas/${quota}/charge`, {
          tenant,
          cost: { [unit]: Math.round(mean * wave) },
        });
      }),
    );
  }
}

const FAILURES = [
  [
    "embed",
    24,
    'psycopg.OperationalError: connection to server at "db.internal", port 5432 failed',
  ],
  ["classify", 3, "ValueError: the document is empty"],
];

async function seedFailures(cluster) {
  for (const [id, count, error] of FAILURES) {
    await cluster.worker(id, `echo '${error}'; exit 1`);
    await cluster.api("PUT", `events/${id}`, { quota: "openai", targets: [id] });
    await cluster.launch(id, count - 1, { tenant: "globex" });
    await cluster.launch(id, 1, { tenant: "globex", id: `${id}-globex` });
    await cluster.api("GET", `jobs/${id}-globex?wait=end`);
    await cluster.api("POST", `servers/${id}/drain`);
  }
}

/** A lowered rate with a backlog, failures, a paused tenant and a paused quota. Needs workers. */
export async function seedIncident(cluster) {
  await seedFailures(cluster);
  await cluster.api("POST", "quotas/openai/overrides", {
    rates: [perMinute("tokens", 75_000)],
    note: "Vendor incident",
    expires_at: new Date(Date.now() + 7_200_000),
  });
  await cluster.api("POST", "quotas/twilio/backoff", { for_s: 900 });
  await cluster.api("POST", "quotas/openai/backoff", { tenant: "initech", for_s: 900 });
  for (const [id, quota] of [
    ["chat", "openai"],
    ["sms", "twilio"],
  ])
    await cluster.api("PUT", `events/${id}`, { quota });
  const cost = { tokens: 4200 };
  await cluster.launch("sms", 37);
  await cluster.launch("chat", 60, { cost, tenant: "globex" });
  await cluster.launch("chat", 180, { cost, tenant: "acme" });
  await cluster.launch("chat", 1, { cost, tenant: "acme", id: "chat-acme" });
}
