import { useLayoutEffect, useRef } from "preact/hooks";
import type { Job } from "../api/types";
import { waitsForChildren } from "../children";
import { useOutput } from "../state/output";
import type { Transcript } from "../transcript";
import { Card, LoadState } from "./layout";
import { Warnings } from "./warnings";

/** Scroll positions are fractional, so the end is rarely exact. */
const AT_END_PX = 8;
const OFFLINE = "The worker is offline. Unless it returns, this attempt ends with its lease.";

/** Whether a worker runs the job, or will. */
const mayWrite = (job: Job) =>
  !job.ended_at && job.executor !== "caller" && job.run !== "cluster" && !waitsForChildren(job);

function describeNoOutput(job: Job) {
  if (job.executor === "caller") return "The output of exec and of a permit stays with its caller.";
  if (job.run === "cluster") return "Each step has its own output.";
  return mayWrite(job) ? "No output yet." : "The job reported no output.";
}

/** Stays at the end of the text, unless the user has scrolled up. */
function Tail({ transcript }: { transcript: Transcript }) {
  const box = useRef<HTMLPreElement>(null);
  // This measures the previous text. A scroll event could arrive after the next part.
  const { scrollHeight = 0, scrollTop = 0, clientHeight = 0 } = box.current ?? {};
  const wasAtEnd = scrollHeight - scrollTop - clientHeight < AT_END_PX;
  useLayoutEffect(() => {
    if (wasAtEnd) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [transcript]);
  return (
    <pre ref={box} tabIndex={0}>
      {transcript.isCut && <i class="note">[earlier output was cut]</i>}
      {transcript.parts.map(({ key, text, isNote }) =>
        isNote ? (
          <i key={key} class="note">
            {text}
          </i>
        ) : (
          <span key={key}>{text}</span>
        ),
      )}
    </pre>
  );
}

/** What the page has followed, or else the end of the output, which the job's result stores. */
export function JobOutput({ job }: { job: Job }) {
  const { transcript, hasEnded, isWorkerOffline, error } = useOutput(job.id, mayWrite(job));
  const hasText = transcript.parts.length > 0;
  const stored = hasEnded && job.description;
  const isFollowing = !hasEnded && !error && !isWorkerOffline && job.state === "active";
  return (
    <Card title="Output" aside={isFollowing && "Following"}>
      {isWorkerOffline && <Warnings messages={[OFFLINE]} />}
      {error && <LoadState data={hasText} error={error} />}
      {hasText && <Tail transcript={transcript} />}
      {!hasText &&
        (stored ? (
          <pre tabIndex={0}>{stored}</pre>
        ) : (
          <p class="body muted">{describeNoOutput(job)}</p>
        ))}
    </Card>
  );
}
