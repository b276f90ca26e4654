import type { VNode } from "preact";
import { ApiError, get } from "../api/http";
import type { Cluster } from "../api/types";
import { LoadingDialog } from "../components/dialog";
import { useLoad } from "../state/poll";

const FORMAT_MIN = 4;

export const NEEDS_UPGRADE = new ApiError(
  `This needs state format ${FORMAT_MIN}: run "fermata cluster upgrade" once every node has the new binary.`,
);

export const isUpgraded = async () => ((await get<Cluster>("cluster")).format ?? 0) >= FORMAT_MIN;

/** Shows its child, a dialog, unless the cluster's format is too old for it. */
export function IfUpgraded({ title, children }: { title: string; children: VNode }) {
  const { data, error } = useLoad("format", isUpgraded);
  return data ? (
    children
  ) : (
    <LoadingDialog title={title} error={data === false ? NEEDS_UPGRADE : error} />
  );
}
