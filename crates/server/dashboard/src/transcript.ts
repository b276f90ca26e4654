// The text that a job's page has of the output that it follows.
import type { JobOutput } from "./api/types";

/** As much as a worker keeps. Older text is dropped, so that a page can stay open for days. */
const LENGTH_MAX = 256 * 1024;
/** Text joins a shorter part. Full parts do not change, so the browser keeps a selection in them. */
const PART_LENGTH_MIN = 4096;

/** The job's text, or a line that the page adds. */
export interface Part {
  key: number;
  text: string;
  isNote?: boolean;
}

export interface Transcript {
  parts: Part[];
  /** The attempt that wrote the last part. */
  attempt?: number;
  isCut?: boolean;
}

function add(parts: Part[], text: string, isNote = false) {
  const last = parts.at(-1);
  if (isNote && last?.isNote && last.text === text) return parts;
  if (last && !isNote && !last.isNote && last.text.length < PART_LENGTH_MIN)
    return parts.with(-1, { ...last, text: last.text + text });
  return [...parts, { key: (last?.key ?? 0) + 1, text, isNote }];
}

/** Drops the oldest text beyond the limit, up to the end of its line if that is in the same part. */
function bound(transcript: Transcript): Transcript {
  let excess = transcript.parts.reduce((sum, { text }) => sum + text.length, -LENGTH_MAX);
  if (excess <= 0) return transcript;
  const parts = transcript.parts.flatMap((part) => {
    if (excess <= 0) return part;
    const start = part.isNote ? Infinity : part.text.indexOf("\n", excess - 1) + 1 || excess;
    excess -= part.text.length;
    return start < part.text.length ? { ...part, text: part.text.slice(start) } : [];
  });
  return { ...transcript, parts, isCut: true };
}

export function append(transcript: Transcript, { attempt, gap, text }: JobOutput): Transcript {
  let { parts } = transcript;
  if (gap) parts = add(parts, "[some output is missing]", true);
  if (!text) return parts === transcript.parts ? transcript : { ...transcript, parts };
  if (attempt > (transcript.attempt ?? 1)) parts = add(parts, `[attempt ${attempt}]`, true);
  return bound({ ...transcript, attempt, parts: add(parts, text) });
}
