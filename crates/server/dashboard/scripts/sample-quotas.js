// Sample quotas for the screenshots. Their history comes from stepping the nodes' wall clock.
import { setClock } from "../tests/harness/clock.js";

export const MONTH_S = 30 * 86400;

const perMinute = (unit, count) => ({ unit, count, per_seconds: 60 });

const QUOTAS = {
  ai: { rates: [{ unit: "microusd", count: 5e9, period: "month" }] },
  anthropic: { parents: ["ai"], max: 10, rates: [perMinute("requests", 10)] },
  openai: {
    parents: ["ai"],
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

const MICROUSD_PER_UNIT = { openai: 50, anthropic: 210_000 };

// Quota, unit, mean cost, tenant.
const TRAFFIC = [
  ["openai", "tokens", 36_000, "acme"],
  ["openai", "tokens", 14_000, "globex"],
  ["openai", "tokens", 4000, "initech"],
  ["openai", "tokens", 2500],
  ["anthropic", "requests", 5, "acme"],
  ["deepl", "characters", 14_000],
  ["hubspot", "requests", 260],
  ["twilio", "messages", 120],
];

/** Defines the quotas, and uses them until the present. */
export async function seedHistory(cluster) {
  for (const [name, quota] of Object.entries(QUOTAS))
    await cluster.api("PUT", `quotas/${name}`, quota);
  await cluster.api("PUT", "settings", { max_clock_step_s: MONTH_S });
  for (let ago = MONTH_S, step = 0; ago >= 0; ago -= ago > 3600 ? 3600 : 60, step++) {
    setClock(ago);
    await Promise.all(
      TRAFFIC.map(([quota, unit, mean, tenant], index) => {
        const wave =
          1 + 0.35 * Math.sin(step / (4 + index) + index) + 0.15 * Math.sin(step ** 2 + index);
        const amount = Math.round(mean * wave);
        const price = MICROUSD_PER_UNIT[quota];
        return cluster.api("POST", `quotas/${quota}/charge`, {
          tenant,
          cost: { [unit]: amount, microusd: price && price * amount },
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
    await cluster.submit(id, count - 1, { tenant: "globex" });
    await cluster.submit(id, 1, { tenant: "globex", id: `${id}-globex` });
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
  await cluster.api("PUT", "pauses/cap:twilio", { note: "Duplicate messages" });
  await cluster.api("POST", "quotas/openai/backoff", { tenant: "initech", for_s: 900 });
  for (const [id, quota] of [
    ["chat", "openai"],
    ["sms", "twilio"],
  ])
    await cluster.api("PUT", `events/${id}`, { quota });
  const cost = { tokens: 4200 };
  await cluster.submit("sms", 37);
  await cluster.submit("chat", 60, { cost, tenant: "globex" });
  await cluster.submit("chat", 180, { cost, tenant: "acme" });
  await cluster.submit("chat", 1, { cost, tenant: "acme", id: "chat-acme" });
}
