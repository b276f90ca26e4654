import { useLayoutEffect, useState } from "preact/hooks";
import { route, setQuery } from "../state/route";

/** A search box that is bound to a parameter of the page's URL. It removes the parameter `replaces`. */
export function Filter({
  name,
  label,
  replaces,
}: {
  name: string;
  label: string;
  replaces?: string;
}) {
  const applied = route.use().query[name] ?? "";
  const [text, setText] = useState(applied);
  // The box keeps the space before a next word, which the parameter lacks.
  useLayoutEffect(() => setText((text) => (text.trim() === applied ? text : applied)), [applied]);
  useLayoutEffect(() => {
    const value = text.trim();
    if (text === applied || value === applied) return;
    const timer = setTimeout(
      () =>
        setQuery({ [name]: value, page: undefined, ...(replaces && { [replaces]: undefined }) }),
      200,
    );
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
    />
  );
}
