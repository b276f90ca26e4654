// Bundles src/ into dist/, which is committed so that cargo needs no Node.
// Usage: node scripts/build.js [--check] [--out DIR]
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { parseArgs } from "node:util";
import { gunzipSync, gzipSync } from "node:zlib";
import { build } from "esbuild";

const COMPRESSED_BYTES_MAX = 250_000;
const root = join(import.meta.dirname, "..");
const read = (...path) => readFileSync(join(root, ...path));
const gzip = (bytes) => gzipSync(bytes, { level: 9 });
const { values: options } = parseArgs({
  options: { check: { type: "boolean" }, out: { type: "string", default: join(root, "dist") } },
});

const notice = "/*! Third-party licences: LICENSES.txt */";
const { outputFiles } = await build({
  absWorkingDir: root,
  entryPoints: { app: "src/main.tsx" },
  outdir: "dist",
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  banner: { js: notice, css: notice },
  write: false,
});
const licences = Object.entries(JSON.parse(read("package.json")).dependencies).map(
  ([name, version]) => {
    const file = readdirSync(join(root, "node_modules", name)).find((it) =>
      /^licen[cs]e/i.test(it),
    );
    return `${name} ${version}\n\n${read("node_modules", name, file)}`;
  },
);
const files = new Map([
  ...outputFiles.map((file) => [basename(file.path), Buffer.from(file.contents)]),
  ["index.html", read("src/index.html")],
  ["icon.svg", read("src/icon.svg")],
  ["LICENSES.txt", Buffer.from(licences.join("\n\n"))],
]);

const size = [...files.values()].reduce((sum, bytes) => sum + gzip(bytes).length, 0);
assert(size < COMPRESSED_BYTES_MAX, `${size} compressed bytes exceed ${COMPRESSED_BYTES_MAX}`);

if (!options.check) mkdirSync(options.out, { recursive: true });
for (const [name, bytes] of files) {
  const path = join(options.out, name);
  const precompressed = name.startsWith("app.");
  if (options.check) {
    const message = `${path} is out of date; run "npm run build"`;
    assert(bytes.equals(readFileSync(path)), message);
    // Compressed bytes vary with the zlib version, so compare the content.
    if (precompressed) assert(bytes.equals(gunzipSync(readFileSync(`${path}.gz`))), message);
  } else {
    writeFileSync(path, bytes);
    if (precompressed) writeFileSync(`${path}.gz`, gzip(bytes));
  }
}
console.log(`dashboard: ${(size / 1000).toFixed(1)} kB compressed`);
