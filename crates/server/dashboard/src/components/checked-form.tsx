import { useState } from "preact/hooks";
import type { Warned } from "../api/types";
import { Form, type FormProps } from "./form";
import { reveal } from "./reveal";
import { messagesOf, Warnings } from "./warnings";

/** A form that shows the server's warnings about `draft`, and then needs a second click. */
export function CheckedForm({
  draft,
  check,
  ...form
}: FormProps & { draft: object; check?: () => Promise<Warned> }) {
  const [checked, setChecked] = useState<Warned & { draft: object }>();
  // A further edit needs a new check.
  const messages = checked?.draft === draft ? messagesOf(checked) : [];
  async function submit() {
    if (check && !messages.length) {
      const { warnings } = await check();
      if (warnings?.length) return setChecked({ draft, warnings });
    }
    await form.onSubmit();
  }
  return (
    <Form
      {...form}
      submit={messages.length ? `${form.submit} anyway` : form.submit}
      onSubmit={submit}
    >
      {form.children}
      {messages.length > 0 && (
        <div class="stack" ref={reveal}>
          <Warnings messages={messages} />
        </div>
      )}
    </Form>
  );
}
