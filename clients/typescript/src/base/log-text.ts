// Keeps the text of jobs from forging lines of a log, or sending commands to a terminal.

/** Control characters, line separators, and what changes the direction of text. */
const UNSAFE = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

const escaped = (text: string) =>
  text.replace(UNSAFE, (it) =>
    it === "\n" ? "\\n" : `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );

/**
 * `message` stays on one line. Each line of `details`, such as a stack, is marked as a quotation.
 * @internal
 */
export function logEntry(message: string, details?: string): string {
  const quoted = details?.split("\n").map((line) => `\n  | ${escaped(line)}`) ?? [];
  return `fermata: ${escaped(message)}${quoted.join("")}`;
}
