// Works on JSON text, because JSON.parse rounds large numbers and reorders keys in params.
import { applyEdits, findNodeAtLocation, format, modify, parseTree } from "jsonc-parser";

/** Writes the top-level fields that differ in `draft`, and keeps all other text. */
export function patch(text: string, draft: object) {
  const stored = JSON.parse(text) as Record<string, unknown>;
  for (const [name, value] of Object.entries(draft)) {
    if (JSON.stringify(value) === JSON.stringify(stored[name])) continue;
    text = applyEdits(text, modify(text, [name], value, {}));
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
