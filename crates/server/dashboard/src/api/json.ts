// Works on JSON text, because JSON.parse rounds large numbers and reorders keys in params.
import {
  applyEdits,
  findNodeAtLocation,
  format,
  type JSONPath,
  modify,
  parseTree,
} from "jsonc-parser";

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Replaces as little as it can, so that an edit of a node keeps the text of the nodes' params. */
function write(text: string, path: JSONPath, stored: unknown, value: unknown) {
  if (JSON.stringify(value) === JSON.stringify(stored)) return text;
  if (Array.isArray(stored) && Array.isArray(value) && stored.length === value.length) {
    value.forEach((item, index) => (text = write(text, [...path, index], stored[index], item)));
  } else if (isRecord(stored) && isRecord(value)) {
    for (const name of Object.keys({ ...stored, ...value })) {
      text = write(text, [...path, name], stored[name], value[name]);
    }
  } else {
    text = applyEdits(text, modify(text, path, value, {}));
  }
  return text;
}

/** Writes the fields that differ in `draft`, and keeps all other text. */
export function patch(text: string, draft: object) {
  const stored = JSON.parse(text) as Record<string, unknown>;
  for (const [name, value] of Object.entries(draft)) {
    text = write(text, [name], stored[name], value);
  }
  return text;
}

/** A top-level field as indented JSON. */
export function fieldText(text: string, name: string) {
  const tree = parseTree(text);
  const node = tree && findNodeAtLocation(tree, [name]);
  if (!node) return undefined;
  const raw = text.slice(node.offset, node.offset + node.length);
  return applyEdits(raw, format(raw, undefined, { insertSpaces: true, tabSize: 2 }));
}
