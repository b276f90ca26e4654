import { once } from "node:events";
import { createServer, request } from "node:http";
import { pipeline } from "node:stream";

const PREFIX = "/ops/fermata";

/** A reverse proxy that serves one node under a sub-path, and 404 everywhere else. */
export async function startProxy() {
  let target;
  const server = createServer((incoming, outgoing) => {
    if (!incoming.url.startsWith(`${PREFIX}/`)) return outgoing.writeHead(404).end();
    if (!target) return outgoing.writeHead(502).end();
    const { method, headers } = incoming;
    const upstream = request(target + incoming.url.slice(PREFIX.length), { method, headers });
    upstream.on("response", (response) => {
      outgoing.writeHead(response.statusCode, response.headers);
      pipeline(response, outgoing, () => {});
    });
    upstream.on("error", () => outgoing.destroy());
    incoming.pipe(upstream);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${server.address().port}${PREFIX}`,
    connect(url) {
      target = url;
    },
    disconnect() {
      target = undefined;
      server.closeAllConnections();
    },
    stop() {
      server.close();
      server.closeAllConnections();
    },
  };
}
