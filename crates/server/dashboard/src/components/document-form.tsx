import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, type Reply, request, toApiError } from "../api/http";
import { patch } from "../api/json";
import type { Warned } from "../api/types";
import { useIsAdmin } from "../state/session";
import { CheckedForm } from "./checked-form";
import { notify } from "./dialog";
import { LoadState } from "./layout";
import { Warnings } from "./warnings";

const CONFLICT =
  "Someone else changed this after you opened it, so nothing was saved. Select Reload and repeat your edit.";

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
  // Only the response to a save has them.
  const { warnings } = state.data as { warnings?: string[] };
  const save = async () => {
    try {
      const body = patch(state.text, { ...state.data, warnings: undefined });
      setState(await request<T>("PUT", path, body, { "If-Match": state.etag }));
      notify("Saved");
    } catch (cause) {
      throw toApiError(cause).status === 412 ? new ApiError(CONFLICT) : cause;
    }
  };
  return (
    <CheckedForm
      draft={state.data}
      check={check && (() => check(state.data))}
      submit="Save"
      onSubmit={save}
      readOnly={!admin}
      buttons={reloadButton}
    >
      {children(state.data, (data) => setState({ ...state, data }), state.text)}
      <Warnings messages={warnings} />
    </CheckedForm>
  );
}
