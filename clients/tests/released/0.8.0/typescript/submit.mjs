import { Fermata } from "fermata-client";

const job = await new Fermata().submit("sync", {
  params: { account: 42 },
  limits: [
    { type: "job", capKey: "salesforce", amount: 5, rate: 100, window: 60 },
    { type: "queue", amount: 1000 },
  ],
});
console.log((await job.wait()).result); // succeeded
