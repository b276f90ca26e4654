import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError, type Reply, request, toApiError } from "../api/http";
import { patch } from "../api/json";
import type { Warned } from "../api/types";
import { useIsAdmin } from "../state/session";
import { useUnsavedEdits } from "../state/unsaved";
import { CheckedForm } from "./checked-form";
import { notify } from "./dialog";
import { LoadState } from "./layout";
import { reveal } from "./reveal";
import { Warnings } from "./warnings";

const CONFLICT =
  "Someone else changed this after you opened it, so nothing was saved. Select Reload and repeat your edit.";
const MAYBE_SAVED =
  "This has changed, probably because your earlier save took effect. Select Reload to see what is stored.";

/** The fields of `after` that differ. An edit replaces the value of its field, and never mutates it. */
const editsBetween = <T extends object>(before: T, after: T) =>
  Object.fromEntries(
    Object.entries(after).filter(([name, value]) => value !== before[name as keyof T]),
  );

/** Edits a document that has a revision, without overwriting concurrent changes. */
export function DocumentForm<T extends object>({
  path,
  check,
  children,
}: {
  path: string;
  check?: (draft: T) => Promise<Warned>;
  children: (draft: T, onChange: (draft: T) => void, text: string) => ComponentChildren;
}) {
  const admin = useIsAdmin();
  const [state, setState] = useState<Reply<T>>();
  const [error, setError] = useState<ApiError>();
  const [loads, setLoads] = useState(0);
  // The user can go on typing during a save.
  const latest = useRef({ loads, draft: state?.data });
  latest.current = { loads, draft: state?.data };
  // The revision on which a save failed that may have taken effect, as during a failover.
  const unconfirmed = useRef<string>(undefined);
  const isEdited = state != null && patch(state.text, state.data) !== state.text;
  useUnsavedEdits(isEdited);
  useEffect(() => {
    request<T>("GET", path).then(setState, (cause) => setError(toApiError(cause)));
  }, [path, loads]);
  function reload() {
    setState(undefined);
    setError(undefined);
    setLoads(loads + 1);
  }
  const reloadButton = (
    <button type="button" onClick={reload}>
      Reload
    </button>
  );
  if (!state) {
    return (
      <>
        <LoadState error={error} />
        {error && <div>{reloadButton}</div>}
      </>
    );
  }
  const save = async () => {
    const sent = state.data;
    let reply;
    try {
      const body = patch(state.text, { ...sent, warnings: undefined });
      reply = await request<T>("PUT", path, body, { "If-Match": state.etag });
    } catch (cause) {
      const { status } = toApiError(cause);
      if (!status || status >= 500) unconfirmed.current = state.etag;
      if (status !== 412) throw cause;
      throw new ApiError(unconfirmed.current === state.etag ? MAYBE_SAVED : CONFLICT);
    }
    const { draft, loads: loadsNow } = latest.current;
    const later = draft && loadsNow === loads ? editsBetween(sent, draft) : {};
    setState({ ...reply, data: { ...reply.data, ...later } });
    notify(Object.keys(later).length ? "Your latest edits are not saved yet" : "Saved");
  };
  // Only the response to a save has them.
  const { warnings } = state.data as { warnings?: string[] };
  return (
    <CheckedForm
      draft={state.data}
      check={check && (() => check(state.data))}
      submit="Save"
      onSubmit={save}
      readOnly={!admin}
      staysEditable
      buttons={
        <>
          {isEdited && <span class="muted">Unsaved edits</span>}
          {reloadButton}
        </>
      }
    >
      {children(state.data, (data) => setState({ ...state, data }), state.text)}
      {Boolean(warnings?.length) && (
        <div key={state.etag} class="stack" ref={reveal}>
          <Warnings messages={warnings} />
        </div>
      )}
    </CheckedForm>
  );
}
