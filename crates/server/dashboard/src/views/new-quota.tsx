import { useState } from "preact/hooks";
import { ApiError, request, resource, toApiError } from "../api/http";
import type { Quota } from "../api/types";
import { CheckedForm } from "../components/checked-form";
import { notify } from "../components/dialog";
import { Fields } from "../components/form";
import { Card, PageHeader } from "../components/layout";
import { NEW_RATE, QuotaEditor } from "../components/quota-editor";
import { checkQuota } from "../state/quota";
import { href } from "../state/route";
import { releaseEdits, useUnsavedEdits } from "../state/unsaved";

const INITIAL: Quota = { rates: [NEW_RATE] };

// One request creates the whole quota: an empty one would lift the limits of a busy pool (S80).
export function NewQuota() {
  const [draft, setDraft] = useState(INITIAL);
  useUnsavedEdits(draft !== INITIAL);
  const name = draft.name ?? "";
  async function create() {
    try {
      await request("PUT", resource("quotas", name), draft, { "If-None-Match": "*" });
    } catch (error) {
      if (toApiError(error).status !== 412) throw error;
      throw new ApiError("A quota with this name already exists.", 412, "name");
    }
    notify("Quota created");
    releaseEdits();
    location.hash = href("quotas", name);
  }
  return (
    <>
      <PageHeader
        title="New quota"
        parent="quotas"
        subtitle="Its limits also apply to jobs whose capacity key is its name, including waiting ones."
      />
      <CheckedForm
        draft={draft}
        check={() => checkQuota(name, draft)}
        submit="Create"
        onSubmit={create}
      >
        <Card title="Definition">
          <div class="body">
            <Fields
              value={draft}
              onChange={setDraft}
              specs={{ name: { label: "Name", required: true } }}
            />
          </div>
        </Card>
        <QuotaEditor quota={draft} onChange={setDraft} />
      </CheckedForm>
    </>
  );
}
