import type { Warned } from "../api/types";
import { dialog, ResultDialog } from "./dialog";

export function Warnings({ messages = [] }: { messages?: string[] }) {
  return (
    <>
      {messages.map((text) => (
        <p key={text} class="notice warn" role="alert">
          <b>Warning:</b> {text}
        </p>
      ))}
    </>
  );
}

export const messagesOf = ({ warnings = [] }: Warned) => warnings.map(({ message }) => message);

/** Replaces the dialog of an edit that succeeded, because a toast would vanish unread. */
export function showWarnings(title: string, response: Warned, others: string[] = []) {
  if (!response.warnings?.length) return;
  dialog.set(
    <ResultDialog title={title}>
      <Warnings messages={[...messagesOf(response), ...others]} />
    </ResultDialog>,
  );
}
