import { href } from "../state/route";
import { eventTitles } from "../state/titles";
import { Link } from "./values";

/** Links to an event by its title, with the ID below. `title` saves the lookup. */
export function EventName({ id, title }: { id?: string | null; title?: string | null }) {
  const known = eventTitles.use();
  const shown = id && (title ?? known.get(id));
  if (!id || !shown) return <Link to="events" id={id} />;
  return (
    <>
      <a class="title" href={href("events", id)}>
        {shown}
      </a>
      <small class="id">{id}</small>
    </>
  );
}
