// What a preset sees of a request and a response, and what it returns.

export interface VendorRequest {
  url: string;
  method: string;
  headers: Headers;
  /** The parsed body, or undefined unless it is JSON. */
  json(): unknown;
}

export interface VendorResponse {
  status: number;
  headers: Headers;
  /** The URL of the request. */
  url?: string;
  /** The parsed body, or undefined unless it is JSON of up to 1 MiB. The caller still gets it. */
  json(): Promise<unknown>;
}

/** The delay in milliseconds, `"permanent"` if waiting does not help, or undefined if accepted. */
export type Refusal = number | "permanent" | undefined;
