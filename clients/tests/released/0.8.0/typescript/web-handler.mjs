import { createServer } from "node:http";
import { Fermata, QuotaTimeout, Unavailable } from "fermata-client";

const pdf = new Fermata({ unavailableTimeoutMs: 2000 }).quota("pdf");

const server = createServer(async (request, response) => {
  const tenant = request.headers["x-tenant"] ?? "anonymous"; // use your authenticated user
  try {
    const report = await pdf.run(async () => `report for ${tenant}`, { tenant, timeoutMs: 0 });
    response.end(report);
  } catch (error) {
    if (error instanceof QuotaTimeout) {
      const seconds = Math.ceil((error.retryAfterMs ?? 1000) / 1000);
      response.writeHead(429, { "retry-after": seconds }).end();
    } else {
      console.error(error);
      response.writeHead(error instanceof Unavailable ? 503 : 500).end();
    }
  }
});
server.listen(process.env.PORT ?? 8080, "127.0.0.1", () => console.log(server.address().port));
