// Estimates the tokens of a request's input, without a tokenizer.
import { find, RULES } from "../quotas/vendor-rules";

const rules = RULES.inputs;
const DATA_URL = /^data:([\w.+/-]{1,100})(?:;[^,]{0,100})?;base64,/;

export function inputTokens(body: unknown): number {
  let tokens = 0;
  const fields: [string, unknown][] = [["", body]];
  for (let field; (field = fields.pop());) {
    const [key, value] = field;
    if (rules.opaque_keys.includes(key)) continue;
    if (typeof value === "string") {
      tokens += stringTokens(key, value);
    } else if (Array.isArray(value)) {
      const isTokenIds = rules.token_id_keys.includes(key) && Number.isInteger(value[0]);
      if (isTokenIds) tokens += value.length;
      else for (const item of value) fields.push([key, item]);
    } else if (typeof value === "object" && value !== null) {
      const attachment = attachmentTokens(value as Record<string, unknown>);
      tokens += attachment ?? 0;
      for (const entry of attachment === undefined ? Object.entries(value) : []) {
        fields.push(entry);
        // The names in a tool's schema are part of the prompt.
        if (key === "properties") fields.push(["", entry[0]]);
      }
    }
  }
  return Math.ceil(tokens);
}

function stringTokens(key: string, text: string): number {
  const [prefix, mediaType] = DATA_URL.exec(text) ?? [];
  if (prefix) return mediaTokens(mediaType ?? "", text.length - prefix.length);
  if (key === "file_data") return mediaTokens("", text.length);
  if (rules.reference_keys.includes(key)) return rules.reference_tokens;
  return Buffer.byteLength(text) / rules.bytes_per_token;
}

function attachmentTokens(part: Record<string, unknown>): number | undefined {
  if (rules.image_types.includes(part.type)) {
    const isSmall = find(part, ["detail", "image_url.detail"]).includes("low");
    return isSmall ? rules.low_detail_tokens : rules.image_tokens;
  }
  if (typeof part.data !== "string" || part.type === "text") return undefined;
  const [mediaType] = find(part, rules.media_type_keys);
  return typeof mediaType === "string" ? mediaTokens(mediaType, part.data.length) : undefined;
}

function mediaTokens(mediaType: string, base64Length: number): number {
  if (mediaType.startsWith("image/")) return rules.image_tokens;
  const [, size] = rules.media_bytes_per_token.find(([it]) => new RegExp(it).test(mediaType))!;
  return Math.min((base64Length * 3) / 4 / size, rules.media_tokens_max);
}
