import type { Preset, PresetName } from "./vendors/presets";

// The bundle evaluates the presets at first use. `import()` would make that use asynchronous.
// eslint-disable-next-line @typescript-eslint/no-require-imports
const load = () => (require("./vendors/presets") as typeof import("./vendors/presets")).presets;

/** The built-in presets, to extend in your own. */
export const presets: Readonly<Record<PresetName | "gemini", Preset>> = {
  get default() {
    return load().default;
  },
  get openai() {
    return load().openai;
  },
  get anthropic() {
    return load().anthropic;
  },
  get gemini() {
    return load().gemini;
  },
  get github() {
    return load().github;
  },
};
