// Asks before the user leaves a page with unsaved edits. A page has at most one such form.
import { useLayoutEffect } from "preact/hooks";

let hasEdits = false;

const askBeforeUnload = (event: Event) => event.preventDefault();

/** Lets the user leave without a question. */
export function releaseEdits() {
  hasEdits = false;
  removeEventListener("beforeunload", askBeforeUnload);
}

export function useUnsavedEdits(isEdited: boolean) {
  useLayoutEffect(() => {
    if (!isEdited) return;
    hasEdits = true;
    addEventListener("beforeunload", askBeforeUnload);
    return releaseEdits;
  }, [isEdited]);
}

export const mayLeave = () => !hasEdits || confirm("Leave this page and discard your edits?");
