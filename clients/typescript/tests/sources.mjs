// Loads a module that the package does not export.
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

export function importSource(name) {
  const entryPoints = [fileURLToPath(new URL(`../src/${name}.ts`, import.meta.url))];
  const options = { entryPoints, bundle: true, platform: "node", format: "esm", write: false };
  const [{ text }] = buildSync(options).outputFiles;
  return import(`data:text/javascript,${encodeURIComponent(text)}`);
}
