import { useState } from "preact/hooks";
import { ApiError, request, toApiError } from "../api/http";
import { Fields, Form } from "../components/form";
import { route } from "../state/route";
import { refreshSession, session } from "../state/session";

export function LoginView() {
  const [draft, setDraft] = useState({ key: "" });
  async function logIn() {
    try {
      await request("POST", "session", { key: draft.key.trim() });
    } catch (error) {
      if (toApiError(error).status !== 401) throw error;
      throw new ApiError("This key is unknown, expired or revoked.", 401, "key");
    }
    await refreshSession();
    if (!session.get()?.role) throw new ApiError("Allow cookies for this site and try again.");
    if (route.get().section === "login") location.hash = "#/pools";
  }
  return (
    <main class="login card stack">
      <h1 class="brand">
        <img src="assets/icon.svg" alt="" />
        fermata
      </h1>
      <Form submit="Log in" onSubmit={logIn}>
        <Fields
          value={draft}
          onChange={setDraft}
          specs={{ key: { label: "API key", kind: "password", required: true } }}
        />
      </Form>
      <small>Ask an administrator for a key. On a new cluster, use the bootstrap key.</small>
    </main>
  );
}
