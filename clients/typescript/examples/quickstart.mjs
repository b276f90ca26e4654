import { Fermata } from "fermata-client"; // or require("fermata-client")

const fermata = new Fermata(); // FERMATA_URL, or the local node
const crm = fermata.quota("salesforce", { max: 5, rate: "100/1m" });

await crm.run(async () => console.log("syncing 42"));
