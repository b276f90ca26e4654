import { Fermata } from "fermata-client";

const job = await new Fermata().submit("sync", { params: { account: 42 } });
console.log((await job.wait()).result); // succeeded
