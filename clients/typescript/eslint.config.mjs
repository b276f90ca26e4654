import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import globals from "globals";
import ts from "typescript-eslint";

// ARCHITECTURE.md describes the layers. Each imports only those before it, also for types.
const LAYERS = [
  "errors.ts",
  "base",
  "config.ts",
  "http",
  "context",
  "cluster",
  "quotas",
  "vendors",
  "quota.ts",
  "jobs",
  "tasks",
  "worker",
  "client.ts",
  "background",
];

/** Rejects the imports that begin with `prefix` and do not continue with one of `names`. */
function allowOnly(prefix, names) {
  const allowed = names.map((name) => RegExp.escape(name.replace(".ts", ""))).join("|");
  return {
    regex: `^${RegExp.escape(prefix)}(?!(${allowed})(/|$))`,
    message: "A layer imports only those before it, and only the top level imports the meters.",
  };
}

function restrict(files, ...patterns) {
  return { files: [`src/${files}`], rules: { "no-restricted-imports": ["error", { patterns }] } };
}

function layerRules(layer, index) {
  const before = LAYERS.slice(0, index);
  if (layer.endsWith(".ts")) return restrict(layer, allowOnly("./", before));
  const allowed = before.filter((name) => name !== "vendors");
  const own = restrict(`${layer}/**`, allowOnly("../", allowed));
  if (layer !== "worker") return own;
  const outer = allowOnly("../../", allowed);
  return [
    own,
    restrict("worker/handlers/**", outer, allowOnly("../", [".."])),
    restrict("worker/protocol/**", outer, allowOnly("../", ["..", "handlers"])),
  ];
}

export default defineConfig(
  { ignores: ["dist"] },
  js.configs.recommended,
  { rules: { "max-lines": ["error", 500], "max-lines-per-function": ["error", 100] } },
  { files: ["**/*.mjs"], languageOptions: { globals: globals.node } },
  LAYERS.flatMap(layerRules),
  {
    files: ["src/**/*.ts"],
    extends: [ts.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
  },
);
