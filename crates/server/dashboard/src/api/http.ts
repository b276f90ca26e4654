// All URLs are relative, so that the page works under a reverse proxy's sub-path.
import type { Problem } from "./types";

const TIMEOUT_MS = 20_000;

export class ApiError extends Error {
  constructor(
    message: string,
    readonly status = 0,
    readonly field?: string | null,
    readonly retryWith?: Problem["retry_with"],
  ) {
    super(message);
  }
}

export const toApiError = (error: unknown) =>
  error instanceof ApiError ? error : new ApiError(String(error));

export type Query = Record<string, string | number | undefined>;

export function withQuery(path: string, query: Query) {
  const params = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value) params.set(name, String(value));
  }
  return params.size ? `${path}?${params}` : path;
}

export const resource = (collection: string, id: string) =>
  `${collection}/${encodeURIComponent(id)}`;

export interface Reply<T> {
  data: T;
  text: string;
  etag: string;
}

/** Sends a request to `v1/PATH`. A string body is sent as it is. */
export async function request<T>(
  method: string,
  path: string,
  body?: object | string,
  headers?: Record<string, string>,
  signal?: AbortSignal,
): Promise<Reply<T>> {
  let response, text;
  try {
    response = await fetch(`v1/${path}`, {
      method,
      headers: {
        "Fermata-CSRF": "1",
        ...(body ? { "Content-Type": "application/json" } : {}),
        ...headers,
      },
      body: typeof body === "object" ? JSON.stringify(body) : body,
      cache: "no-store",
      signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]),
    });
    text = await response.text();
  } catch {
    const caveat = method === "GET" ? "" : " The request may have taken effect.";
    throw new ApiError(`The node did not respond.${caveat}`);
  }
  const isJson = response.headers.get("Content-Type")?.includes("json");
  const data: unknown = text && isJson ? JSON.parse(text) : undefined;
  if (!response.ok) {
    const problem = data as Partial<Problem> | undefined;
    const message = problem?.detail ?? `The request failed with HTTP ${response.status}.`;
    throw new ApiError(message, response.status, problem?.field, problem?.retry_with);
  }
  if (text && !isJson) throw new ApiError("The response is not JSON. Check the reverse proxy.");
  // Proxies that compress responses weaken ETags, and If-Match needs a strong one.
  const etag = response.headers.get("ETag")?.replace(/^W\//, "") ?? "";
  return { data: data as T, text, etag };
}

export const get = async <T>(path: string) => (await request<T>("GET", path)).data;

/** A cursor just before `name`, for lists whose cursor is a name. They have no search. */
export function cursorBefore(name: string) {
  const characters = [...name];
  const last = characters.pop()?.codePointAt(0);
  return last ? characters.join("") + String.fromCodePoint(last - 1, 0x10ffff) : undefined;
}

// crypto.randomUUID is not available over plain HTTP.
export const idempotencyKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");
