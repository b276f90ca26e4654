import { useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { FormDialog } from "../components/dialog";
import { Field } from "../components/form";

/** Asks for the name once, because assignments refer to it. */
export function NewPlanDialog({
  taken,
  onAdd,
}: {
  taken: string[];
  onAdd: (name: string) => void;
}) {
  const [name, setName] = useState("");
  function add() {
    if (taken.includes(name))
      return Promise.reject(new ApiError("A plan with this name already exists.", 0, "name"));
    onAdd(name);
    return Promise.resolve();
  }
  return (
    <FormDialog title="Add a plan" submit="Add" onSubmit={add}>
      <p class="muted">
        It follows the limits of each tenant that you leave empty, and is saved with the quota.
      </p>
      <Field
        name="name"
        label="Name"
        required
        value={name}
        onChange={(text) => setName(String(text ?? ""))}
      />
    </FormDialog>
  );
}
