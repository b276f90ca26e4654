// Builds dist/. The worker thread's code is embedded as a string, so a bundler has no file to lose.
//
// Node.js loads index.js for both `import` and `require`, so that each class exists once.
// Bundlers get index.mjs, because they cannot always convert `require` to an ES module.
import { copyFileSync, rmSync } from "node:fs";
import { buildSync } from "esbuild";

const common = { bundle: true, platform: "node", target: "node20" };
const worker = buildSync({ ...common, entryPoints: ["src/worker/main.ts"], write: false });
const define = { WORKER_SOURCE: JSON.stringify(worker.outputFiles[0].text) };
const library = { ...common, define, entryPoints: ["src/index.ts"] };

rmSync("dist", { recursive: true, force: true });
buildSync({ ...library, format: "cjs", outfile: "dist/index.js" });
buildSync({ ...library, format: "esm", outfile: "dist/index.mjs" });
copyFileSync("../../LICENSE", "dist/LICENSE");
