import { useState } from "preact/hooks";
import { ApiError, request, toApiError } from "../api/http";
import { Fields, type FieldSpec, Form } from "../components/form";
import { route } from "../state/route";
import { refreshSession, session } from "../state/session";

const DURATION: FieldSpec = {
  label: "Stay logged in",
  options: [
    [undefined, "12 hours"],
    [30 * 86400, "30 days"],
    [365 * 86400, "1 year"],
  ],
  hint: "Only a viewer key can stay longer, as for a wall display",
};

export function LoginView() {
  const [draft, setDraft] = useState<{ key?: string; duration_s?: number }>({});
  async function logIn() {
    try {
      await request("POST", "session", draft);
    } catch (error) {
      const { status, field } = toApiError(error);
      if (field === "duration_s" && status === 400) {
        throw new ApiError("This needs a viewer key. Other keys stay for 12 hours.", status, field);
      }
      if (status !== 401) throw error;
      throw new ApiError("This key is unknown, expired or revoked.", 401, "key");
    }
    await refreshSession();
    if (!session.get()?.role) throw new ApiError("Allow cookies for this site and try again.");
    if (route.get().section === "login") location.hash = "#/";
  }
  return (
    <main class="login card stack">
      <h1 class="brand">
        <img src="assets/icon.svg" alt="" />
        fermata
      </h1>
      {session.use()?.role === "billing" && (
        <p class="notice warn" role="alert">
          A billing key cannot use the dashboard. Log in with another key.
        </p>
      )}
      <Form submit="Log in" onSubmit={logIn}>
        <Fields
          value={draft}
          onChange={setDraft}
          specs={{
            key: { label: "API key", kind: "password", required: true },
            duration_s: DURATION,
          }}
        />
      </Form>
      <small>Ask an administrator for a key. On a new cluster, use the bootstrap key.</small>
    </main>
  );
}
