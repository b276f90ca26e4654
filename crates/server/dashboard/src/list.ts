/** Splits names at commas or another separator, and ignores empty ones. */
export const parseList = (text: string, separator = ",") =>
  text
    .split(separator)
    .map((name) => name.trim())
    .filter(Boolean);
