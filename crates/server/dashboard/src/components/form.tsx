import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useId, useRef, useState } from "preact/hooks";
import { ApiError, toApiError } from "../api/http";
import type { Scalar } from "../api/types";
import { parseCount, parseDollars } from "../count";
import { isLarge, number, WINDOWS, words } from "../format";
import { lengthInput, parseLength } from "../length";
import { parseList } from "../list";
import { dollars, dollarsInput, MONEY } from "../money";
import { refresh } from "../state/poll";
import { reveal } from "./reveal";

const FormError = createContext<ApiError | undefined>(undefined);
const FormLocked = createContext(false);

export interface FormProps {
  submit: string;
  onSubmit: () => Promise<unknown>;
  danger?: boolean;
  readOnly?: boolean;
  /** Keeps the fields editable during `onSubmit`, which must then preserve the later edits. */
  staysEditable?: boolean;
  /** An error from elsewhere than submitting, such as a preview. */
  error?: ApiError;
  buttons?: ComponentChildren;
  children: ComponentChildren;
}

/** The kinds of field whose text the page converts, because the server reads only plain numbers. */
const PARSERS = { count: parseCount, money: parseDollars, length: parseLength };

const parserOf = (kind = "") =>
  kind in PARSERS ? PARSERS[kind as keyof typeof PARSERS] : undefined;

function conversionError(form: HTMLFormElement) {
  for (const { name, value, dataset } of form.querySelectorAll("input")) {
    const problem = value && parserOf(dataset.kind)?.(value).problem;
    if (problem) return new ApiError(problem, 0, name);
  }
}

/** Shows a server error at the field that it names, or else above the buttons. */
export function Form(props: FormProps) {
  const form = useRef<HTMLFormElement>(null);
  const [failure, setFailure] = useState<ApiError>();
  const [busy, setBusy] = useState(false);
  const error = busy ? undefined : (failure ?? props.error);
  // Fields see a new error only after this component has rendered.
  useEffect(() => {
    if (!failure || !error) return;
    const field = form.current?.querySelector<HTMLElement>("[aria-invalid=true]");
    field?.focus({ preventScroll: true });
    reveal(field ?? form.current?.querySelector(".form-error"));
  }, [error]);
  function submit(event: Event) {
    event.preventDefault();
    if (busy) return;
    const invalid = conversionError(form.current!);
    setFailure(invalid);
    if (invalid) return;
    setBusy(true);
    void props
      .onSubmit()
      .then(refresh, (cause) => setFailure(toApiError(cause)))
      .finally(() => setBusy(false));
  }
  return (
    <form ref={form} onSubmit={submit} onInput={() => setFailure(undefined)} class="stack">
      <FormError.Provider value={error}>
        <FormLocked.Provider value={busy && !props.staysEditable}>
          <fieldset class="stack" disabled={props.readOnly}>
            {props.children}
          </fieldset>
        </FormLocked.Provider>
      </FormError.Provider>
      {error && (
        <p class="notice bad form-error" role="alert">
          {error.message}
        </p>
      )}
      {!props.readOnly && (
        <div class="actions end">
          {props.buttons}
          <button class={props.danger ? "danger" : "primary"} aria-disabled={busy}>
            {props.submit}
          </button>
        </div>
      )}
    </form>
  );
}

export type Options = [value: Scalar, label: string][];

export interface FieldSpec {
  label: string;
  kind?: "integer" | "count" | "money" | "length" | "window" | "password" | "json" | "checkbox";
  options?: Options;
  /** Values to offer while the user types. */
  suggestions?: string[];
  placeholder?: string;
  hint?: string;
  required?: boolean;
  /** Another path whose errors are shown at this field. */
  alias?: string;
}

interface FieldProps extends FieldSpec {
  /** The field's path in server errors, such as `limits[0].rate`. */
  name: string;
  value: Scalar;
  onChange: (value: Scalar) => void;
}

/** Text that is no number stays as typed, and is reported when the form is submitted. */
function parse(kind: FieldSpec["kind"], typed: string) {
  // A pasted name often has a space at its end, which would make it another name.
  const text = kind === "json" ? typed : typed.trim();
  if (!text) return undefined;
  const parser = parserOf(kind);
  if (parser) return parser(text).count ?? text;
  return kind === "integer" && /^-?\d{1,15}$/.test(text) ? Number(text) : text;
}

function format(kind: FieldSpec["kind"], value: Scalar) {
  if (typeof value !== "number") return String(value ?? "");
  if (kind === "money") return dollarsInput(value);
  return kind === "length" ? lengthInput(value) : String(value);
}

export function Field(props: FieldProps) {
  const { name, alias, label, kind, options, suggestions, hint, value, onChange, ...rest } = props;
  const id = useId();
  // Keeps the zeros of "00" while "100" is edited into "200", and the space before a next word.
  const [typed, setTyped] = useState("");
  const error = useContext(FormError);
  const isLocked = useContext(FormLocked);
  const path = alias && error?.field === alias ? alias : name;
  const invalid = error?.field === path || error?.field?.replace(/\[\d+\]$/, "") === path;
  const isMoney = kind === "money" && typeof value === "number";
  const shown = value != null && parse(kind, typed) === value ? typed : format(kind, value);
  // Long runs of zeros are hard to count, and a suffix is easy to mistype.
  const grouped =
    !options &&
    kind !== "length" &&
    typeof value === "number" &&
    (isLarge(value) || /\D$/.test(shown)) &&
    number(value);
  const help = [isMoney ? dollars(value) : grouped, hint].filter(Boolean).join(" · ") || undefined;
  const note = invalid ? error?.message : help;
  const common = { id, name, "aria-invalid": invalid, "aria-describedby": note && `${id}-note` };
  const text = {
    ...common,
    ...rest,
    value: shown,
    // Unlike a disabled field, it keeps the focus.
    readOnly: isLocked,
    spellcheck: false,
    "data-kind": kind,
    onInput({ currentTarget: { value } }: { currentTarget: { value: string } }) {
      setTyped(value);
      onChange(parse(kind, value));
    },
  };
  let control;
  if (options) {
    control = (
      <select
        {...common}
        disabled={isLocked}
        value={String(value ?? "")}
        onInput={(event) => onChange(options[event.currentTarget.selectedIndex]?.[0])}
      >
        {options.map(([option, title]) => (
          <option key={title} value={String(option ?? "")}>
            {title}
          </option>
        ))}
      </select>
    );
  } else if (kind === "checkbox") {
    control = (
      <input
        {...common}
        type="checkbox"
        disabled={isLocked}
        checked={Boolean(value)}
        onInput={(event) => onChange(event.currentTarget.checked)}
      />
    );
  } else if (kind === "json") {
    control = <textarea {...text} rows={3} />;
  } else if (kind === "password") {
    control = <input {...text} type="password" autocomplete="current-password" autofocus />;
  } else {
    control = (
      <input
        {...text}
        type="text"
        list={suggestions && `${id}-list`}
        autocomplete="off"
        autocapitalize="off"
      />
    );
  }
  return (
    <div class={`field ${kind ?? ""}`}>
      <label for={id}>{label}</label>
      {control}
      {suggestions && (
        <datalist id={`${id}-list`}>
          {suggestions.map((text) => (
            <option key={text} value={text} />
          ))}
        </datalist>
      )}
      {note && (
        <small id={`${id}-note`} role={invalid ? "alert" : undefined}>
          {note}
        </small>
      )}
    </div>
  );
}

/** Edits a list of names as one text. */
export function ListField({
  value = [],
  onChange,
  ...spec
}: FieldSpec & { name: string; value?: string[]; onChange: (value: string[]) => void }) {
  // Keeps the comma that was typed last, which the list lacks.
  const [text, setText] = useState(value.join(", "));
  function type(typed: Scalar = "") {
    setText(String(typed));
    onChange(parseList(String(typed)));
  }
  return <Field {...spec} value={text} onChange={type} />;
}

export const LENGTH: FieldSpec = {
  label: "Length",
  kind: "length",
  hint: "Such as 10 s, 5 min or 2 h",
  required: true,
};

const OTHER_LENGTH = "other";

/** A menu of the usual windows, and a field for any other length. `placeholder` names no window. */
function WindowField({ name, label, placeholder = "None", value, onChange }: FieldProps) {
  const [isTyping, setTyping] = useState(false);
  const isOther = isTyping || (value != null && !WINDOWS.has(value as number));
  const options: Options = [
    [undefined, placeholder],
    ...[...WINDOWS].map(([seconds, unit]): Options[0] => [seconds, `Per ${words(unit)}`]),
    [OTHER_LENGTH, "Another length"],
  ];
  function choose(choice: Scalar) {
    setTyping(choice === OTHER_LENGTH);
    onChange(choice === OTHER_LENGTH ? undefined : choice);
  }
  // The field must stay while its text passes through a usual length, as "10" does through "1".
  function type(length: Scalar) {
    setTyping(true);
    onChange(length);
  }
  return (
    <>
      <Field
        name={isOther ? `${name}-menu` : name}
        label={label}
        options={options}
        value={isOther ? OTHER_LENGTH : value}
        onChange={choose}
      />
      {isOther && <Field {...LENGTH} name={name} value={value} onChange={type} />}
    </>
  );
}

export type Specs = Record<string, FieldSpec | false>;

/** Edits the listed fields of an object and keeps the others. */
export function Fields<T extends object>({
  specs,
  prefix = "",
  value,
  onChange,
}: {
  specs: Specs;
  prefix?: string;
  value: T;
  onChange: (value: T) => void;
}) {
  return (
    <div class="fields">
      {Object.entries(specs).map(([name, spec]) => {
        if (!spec) return null;
        const Control = spec.kind === "window" ? WindowField : Field;
        return (
          <Control
            key={name}
            {...spec}
            name={prefix + name}
            value={value[name as keyof T] as Scalar}
            onChange={(next) => onChange({ ...value, [name]: next })}
          />
        );
      })}
    </div>
  );
}

export const integer = (label: string, placeholder?: string, hint?: string): FieldSpec => ({
  label,
  kind: "integer",
  placeholder,
  hint,
});

/** An integer that may be written as `90,000` or `90k`. */
export const count: typeof integer = (...spec) => ({ ...integer(...spec), kind: "count" });

/** Makes a field take dollars if its unit is money. */
export const inUnit = (unit: string | undefined, spec: FieldSpec): FieldSpec =>
  unit === MONEY ? { ...spec, kind: "money" } : spec;

/** In seconds from the time of saving. */
export const EXPIRIES: Options = [
  [undefined, "When cleared"],
  [900, "In 15 minutes"],
  [3600, "In 1 hour"],
  [14400, "In 4 hours"],
  [86400, "In 1 day"],
];

export const QUEUE_TIMEOUT = integer(
  "Queue timeout (seconds)",
  "None",
  "Aborts a job that has not started; with 0, it never waits",
);
