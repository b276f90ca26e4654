/** Returns undefined for text that is not JSON. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Adds a field that is JSON text already. `fields` must not be empty. */
export function withJson(fields: object, name: string, json: string | undefined): string {
  const text = JSON.stringify(fields);
  return json === undefined ? text : `${text.slice(0, -1)},"${name}":${json}}`;
}

/** Reads a nested field of a value whose shape is unknown. */
export function pick(value: unknown, ...path: string[]): unknown {
  return path.reduce((parent, key) => (parent as Record<string, unknown> | null)?.[key], value);
}
