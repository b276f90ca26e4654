import { Fermata } from "fermata-client";

const quota = new Fermata().quota("exports", { max: 5, rate: ["100/1m", "rows=50k/1h"] });

await quota.run(
  async (permit) => {
    console.log("exporting 42");
    permit.settle({ rows: 900 }); // the actual cost, once you know it
  },
  { cost: { rows: 1200 }, tenant: "acme", timeoutMs: 60_000 },
);

await quota.take({ cost: { rows: 10 } });
