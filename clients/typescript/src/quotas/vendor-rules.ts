// The vendors' rules, which the Python package shares. See clients/tests/README.md.

/** @internal */
export interface Vendor {
  limiter: "reserves_output" | "exempts_cache_reads" | "actual";
  routes: Record<string, string[]>;
  reads: Record<string, string>;
  result_in_line: string[];
  price_provider: string;
  always_writes_cache: boolean;
  output_limit: string[];
  choices: string[];
  usage: string[];
  partial_usage: string[];
  input: string[];
  input_includes_cache: boolean;
  cache_reads: string[];
  cache_writes: string[];
  tool_input: string[];
  details: Record<string, string[]>;
  tool_calls: Record<string, string[]>;
  output: string[];
  total: string[];
  streamed: string[];
}

interface Rules {
  inputs: {
    bytes_per_token: number;
    image_types: unknown[];
    image_tokens: number;
    low_detail_tokens: number;
    reference_keys: string[];
    reference_tokens: number;
    media_type_keys: string[];
    media_bytes_per_token: [pattern: string, bytes: number][];
    media_tokens_max: number;
    opaque_keys: string[];
    token_id_keys: string[];
  };
  /** How OpenAI's and Anthropic's SDKs retry, and how late a retry may be. */
  sdk_retries: {
    default_count: number;
    backoff_s_first: number;
    backoff_s_max: number;
    margin_s: number;
  };
  /** How to recognize Gemini's SDK, and how long it should sleep before it retries a final response. */
  gemini_sdk: { header: string; denial_delay_ms: number; refusal_delay_ms: number };
  refusals: {
    delay_s_max: number;
    pause_s_max: number;
    backoff_s_first: number;
    backoff_s_max: number;
    retries: number;
    served_recently_s: number;
    safe_methods: string[];
    retry_header: string;
    own_body: string;
    model_body: string;
    model_delay_s_max: number;
    own_headers: Record<string, string>;
    permanent: string;
    delay_in_body: string;
    in_stream: string;
    window_headers: string[];
    bucket_headers: string[];
  };
  /** The unit of each family of limit headers. */
  readings: Record<string, string>;
  windows: {
    parts: string[];
    by_family: Record<string, number>;
    bucket_s: number;
    bucket_tolerance: number;
    github_resources: Record<string, number>;
    clock_skew_s_min: number;
  };
  outputs: { default_tokens: number; recent: number; tokens_per_s: number };
  estimates: {
    margin_percent: number;
    margin_tokens: number;
    ratio_tokens_min: number;
    ratio_max: number;
    similar_size_ratio: number;
    cached_share_calls: number;
    cache_request: string[];
    tier_request: string[];
    tier_header: string;
    detail_requests: Record<string, string[]>;
  };
  result: {
    model: string[];
    tier: string[];
    iterations_in_total: string[];
    cost: { dollars: string[]; has_own_key: string[]; own_key_dollars: string[] };
    image_tool: { usage: string[]; model: string[]; calls: string[]; default_model: string };
  };
  prices: {
    package_version_min: string;
    standard_tiers: string[];
    tier_prefix: string;
    /** By provider, for the models whose tiers have no price in genai-prices. */
    tier_factors: Record<string, Record<string, number>>;
    surcharges: string[];
    not_in_tables: string[];
    one_search_per_call: string;
  };
  usage_option: {
    route: string;
    signature_headers: string[];
    rejection_statuses: number[];
    rejection: string;
  };
  deferred: {
    age_s_max: number;
    id: string[];
    status: string[];
    final_status: string;
    background_route: string;
    background: string[];
    created: string[];
    calls: string[];
    output_file: string[];
    inline_results: string[];
    list_items: string[];
  };
  model_in_path: string;
  model_version: string;
  vendors: Record<"openai" | "anthropic" | "gemini", Vendor>;
}

/** The content of vendors.json, which the build inserts. */
declare const VENDOR_RULES: Rules;

/** @internal */
export const RULES = VENDOR_RULES;

/** Above any real count, and low enough that sums stay a valid cost. */
const COUNT_MAX = 1e9;

/** The values at dotted paths, in which `*` is each item of a list, and `a=b` filters objects. */
export function find(value: unknown, paths: readonly string[]): unknown[] {
  const children = (parent: unknown, key: string): unknown[] => {
    if (key === "*") return Array.isArray(parent) ? parent : [];
    if (key.includes("=")) {
      const [name = "", wanted] = key.split("=");
      return children(parent, name)[0] === wanted ? [parent] : [];
    }
    const hasKey = typeof parent === "object" && parent !== null && Object.hasOwn(parent, key);
    return hasKey ? [(parent as Record<string, unknown>)[key]] : [];
  };
  return paths.flatMap((path) =>
    path
      .split(".")
      .reduce<unknown[]>((all, key) => all.flatMap((parent) => children(parent, key)), [value]),
  );
}

/** The first of these fields that is a count. */
export function count(value: unknown, paths: readonly string[]): number | undefined {
  const found = find(value, paths).find((it) => Number.isInteger(it) && (it as number) >= 0);
  return found === undefined ? undefined : Math.min(found as number, COUNT_MAX);
}

export const sum = (amounts: number[]) => amounts.reduce((all, amount) => all + amount, 0);

export function total(value: unknown, paths: readonly string[]): number {
  const amounts = find(value, paths).filter((it): it is number => typeof it === "number" && it > 0);
  return Math.min(sum(amounts), COUNT_MAX);
}

/** The first of these fields that is a string, and not empty. */
export const text = (value: unknown, paths: readonly string[]) =>
  find(value, paths).find((it): it is string => typeof it === "string" && it !== "");

/**
 * How a POST to this path is counted, if the vendor's rules know it.
 * @internal
 */
export function routeKind({ routes }: Vendor, path: string): string | undefined {
  const matches = (pattern: string) => new RegExp(pattern).test(path);
  return Object.keys(routes).find((kind) => routes[kind]?.some(matches));
}
