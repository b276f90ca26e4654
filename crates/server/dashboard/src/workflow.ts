import type { EventDefinition } from "./api/types";

/** Only a script can run such a workflow. A job that is submitted otherwise just holds its slot. */
export const needsScript = ({ type, run }: EventDefinition) =>
  type === "workflow" && run !== "cluster";
