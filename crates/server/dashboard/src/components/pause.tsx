import type { Pause } from "../api/types";
import { Countdown } from "./values";

/** For a pause that no condition describes. */
export function PauseText({ pause: { author, until, note } }: { pause: Pause }) {
  return (
    <>
      Paused{author && ` by ${author}`}
      {until ? (
        <>
          , ends in <Countdown at={until} />
        </>
      ) : (
        " until resumed"
      )}
      {note && ` · ${note}`}
    </>
  );
}
