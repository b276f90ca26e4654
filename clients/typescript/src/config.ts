// Reads the options, and the same environment variables as the CLI.
import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import type { Connection } from "./base/thread-messages";
import { checkMs, parseSeconds } from "./base/time";
import { FermataError } from "./errors";

export interface FermataOptions {
  /** Node URLs, as a list or separated by commas. Default: `FERMATA_URL`, or the local node. */
  url?: string | readonly string[] | undefined;
  /** Default: `FERMATA_API_KEY`. */
  apiKey?: string | undefined;
  /** A file with the key, reread if the key is rejected. Default: `FERMATA_API_KEY_FILE`. */
  apiKeyFile?: string | undefined;
  /** A PEM file with the CAs that verify the nodes. Default: `FERMATA_CA_CERT`. */
  caCert?: string | undefined;
  /** How long to look for a leader. Default: `FERMATA_DEADLINE_S`, or 10 s. */
  unavailableTimeoutMs?: number | undefined;
  /** Lets permits, takes and charges pass with a warning while the cluster is unavailable. */
  failOpen?: boolean | undefined;
  /** Receives warnings. Default: `console`. */
  logger?: { warn(message: string): void } | undefined;
}

/** @internal */
export const CLIENT_OPTIONS = [
  "url",
  "apiKey",
  "apiKeyFile",
  "caCert",
  "unavailableTimeoutMs",
  "failOpen",
  "logger",
];

/** @internal */
export function readConnection(options: FermataOptions, env: NodeJS.ProcessEnv): Connection {
  // An empty variable counts as unset.
  const variable = (name: string) => env[`FERMATA_${name}`] || undefined;
  const keyFile = options.apiKeyFile ?? (options.apiKey ? undefined : variable("API_KEY_FILE"));
  const key = options.apiKey || variable("API_KEY");
  const apiKey = keyFile ? readKey(keyFile) : key && checkKey(key, "API key");
  const caCert = options.caCert ?? variable("CA_CERT");
  if (caCert && !read(caCert, named("CA file", caCert)).includes("-----BEGIN CERTIFICATE-----")) {
    throw new FermataError(`invalid ${named("CA file", caCert)}: expected PEM certificates`);
  }
  const url = options.url ?? variable("URL") ?? "http://127.0.0.1:7400";
  const urls = (typeof url === "string" ? url : url.join()).split(",");
  const timeoutMs =
    options.unavailableTimeoutMs ??
    checkMs("FERMATA_DEADLINE_S", parseSeconds(variable("DEADLINE_S") ?? "10") * 1000);
  return {
    urls: urls.map((each) => baseUrl(completeUrl(each.trim(), !!apiKey, !!caCert))),
    apiKey,
    // A pipe cannot be read again.
    apiKeyFile: keyFile && statSync(keyFile).isFile() ? resolve(keyFile) : undefined,
    caCert: caCert && resolve(caCert),
    unavailableTimeoutMs: checkMs("unavailableTimeoutMs", timeoutMs),
    failsOpen: options.failOpen === true,
  };
}

/** @internal */
export function readKey(file: string): string {
  const what = named("API key file", file);
  return checkKey(read(file, what), what);
}

/** Names a file in an error, unless its path looks like a secret that was given by mistake. */
function named(what: string, file: string): string {
  const isSecret = /^(?!\/)[\w+/=-]{32,}$|\n/.test(file);
  return `${what} ${isSecret ? "(expected a path, not its contents)" : JSON.stringify(file)}`;
}

function read(file: string, what: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch (error) {
    throw new FermataError(`cannot read the ${what}: ${(error as NodeJS.ErrnoException).code}`);
  }
}

function checkKey(text: string, what: string): string {
  const key = text.trim();
  if (/^[!-~]{1,1024}$/.test(key)) return key;
  throw new FermataError(`invalid ${what}: expected 1 to 1024 ASCII characters without spaces`);
}

/** Adds a scheme and port to `HOST[:PORT][/PREFIX]`. The guess never exposes a key on the network. */
function completeUrl(url: string, hasKey: boolean, hasCa: boolean): string {
  const [, host, port = ":7400", prefix = ""] = /^(\[.+\]|[^:/]+)(:\d+)?(\/.*)?$/.exec(url) ?? [];
  if (!host) return url;
  const isLocal = /^(localhost|127(\.\d+){3}|\[::1\])$/.test(host);
  return `${hasCa || (hasKey && !isLocal) ? "https" : "http"}://${host}${port}${prefix}`;
}

/**
 * Validates a node's URL and removes a trailing slash.
 * @internal
 */
export function baseUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const base = url?.href.replace(/\/+$/, "");
  if (!url || !base || !/^https?:\/\/[^@?#]+$/.test(base) || base.endsWith("/v1")) {
    const shown = JSON.stringify(text.replace(/^.*@/, "…@").replace(/\?.*/, "?…"));
    throw new FermataError(
      `invalid URL ${shown}: expected http(s)://HOST:PORT without credentials, a query or /v1`,
    );
  }
  return base;
}
