// Builds dist/. The worker thread's code is embedded as a string, so a bundler has no file to lose.
//
// Node.js loads index.js for both `import` and `require`, so that each class exists once.
// Bundlers get index.mjs, because they cannot always convert `require` to an ES module.
import { copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const common = { bundle: true, platform: "node", target: "node26" };
const worker = buildSync({ ...common, entryPoints: ["src/background/main.ts"], write: false });
const define = {
  WORKER_SOURCE: JSON.stringify(worker.outputFiles[0].text),
  VENDOR_RULES: readFileSync("../python/src/fermata_client/vendors.json", "utf8"),
};
const library = { ...common, define, entryPoints: ["src/index.ts"] };

rmSync("dist", { recursive: true, force: true });
buildSync({ ...library, format: "cjs", outfile: "dist/index.js" });
buildSync({ ...library, format: "esm", outfile: "dist/index.mjs" });

const script = readFileSync("../python/src/fermata_pytest/node.sh", "utf8");
const testing = {
  ...common,
  // Without its comments, which would fill the output of `ps`.
  define: { NODE_SCRIPT: JSON.stringify(script.replace(/^ *(#.*)?\n/gm, "")) },
  entryPoints: ["src/testing.ts"],
  external: ["./index.js"],
};
buildSync({ ...testing, format: "cjs", outfile: "dist/testing.js" });
const esmDefine = { ...testing.define, __filename: "import.meta.url" };
const [esm] = buildSync({ ...testing, format: "esm", define: esmDefine, write: false }).outputFiles;
writeFileSync("dist/testing.mjs", esm.text.replace('"./index.js"', '"./index.mjs"'));

copyFileSync("../../LICENSE", "dist/LICENSE");
