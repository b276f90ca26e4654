/** Splits names at commas, and ignores empty ones. */
export const parseList = (text: string) =>
  text
    .split(",")
    .map((name) => name.trim())
    .filter(Boolean);
