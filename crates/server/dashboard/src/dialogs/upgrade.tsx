import type { VNode } from "preact";
import { ApiError, get } from "../api/http";
import type { Cluster } from "../api/types";
import { LoadingDialog } from "../components/dialog";
import { useLoad } from "../state/poll";

const FORMAT_MIN = 4;
const PAUSES_FORMAT_MIN = 6;
const CONDITIONS_FORMAT_MIN = 7;

const needs = (format: number) =>
  new ApiError(
    `This needs state format ${format}: run "fermata cluster upgrade" once every node has the new binary.`,
  );

export const NEEDS_UPGRADE = needs(FORMAT_MIN);
export const PAUSES_NEED_UPGRADE = needs(PAUSES_FORMAT_MIN);

const loadFormat = async () => (await get<Cluster>("cluster")).format ?? 0;

export const isUpgraded = async () => (await loadFormat()) >= FORMAT_MIN;
export const hasPauses = async () => (await loadFormat()) >= PAUSES_FORMAT_MIN;

/** Pages do not wait for the format to load, and assume the latest until then. */
const useFormat = () => useLoad("format", loadFormat).data ?? Infinity;

export const useMayHavePauses = () => useFormat() >= PAUSES_FORMAT_MIN;

/** The query for an event's status. An older leader rejects the parameters that it does not know. */
export function useStatusQuery() {
  const format = useFormat();
  return {
    status: format >= PAUSES_FORMAT_MIN ? "true" : undefined,
    condition: format >= CONDITIONS_FORMAT_MIN ? "true" : undefined,
  };
}

/** Shows its child, a dialog, unless the cluster's format is too old for it. */
export function IfUpgraded({ title, children }: { title: string; children: VNode }) {
  const { data, error } = useLoad("format", isUpgraded);
  return data ? (
    children
  ) : (
    <LoadingDialog title={title} error={data === false ? NEEDS_UPGRADE : error} />
  );
}
