// Draws a workflow from left to right, with one column for each depth. Lengths are in rem.
import type { ComponentChildren } from "preact";
import type { Tone } from "./values";

const NODE = { widthMin: 9, widthMax: 22, height: 3.4 };
const GAP = { x: 3.5, y: 1 };

export interface GraphNode {
  id: string;
  title?: string | null;
  after?: string[];
  /** The line below the name. */
  detail: ComponentChildren;
  tone?: Tone;
  href?: string;
}

type Placed = GraphNode & { x: number; y: number; width: number };

function byDepth(nodes: GraphNode[]) {
  const predecessors = new Map(nodes.map(({ id, after }) => [id, after]));
  const depths = new Map<string, number>();
  // The server rejects cycles.
  function depthOf(id: string): number {
    const depth = depths.get(id) ?? 1 + Math.max(-1, ...(predecessors.get(id) ?? []).map(depthOf));
    depths.set(id, depth);
    return depth;
  }
  const columns: GraphNode[][] = [];
  for (const node of nodes) (columns[depthOf(node.id)] ??= []).push(node);
  return columns;
}

function place(nodes: GraphNode[]) {
  const placed = new Map<string, Placed>();
  // IDs often differ only at the end, so the nodes grow to fit an estimate of the longest.
  const fitting = 2 + 0.65 * Math.max(...nodes.map(({ id }) => id.length));
  const width = Math.min(NODE.widthMax, Math.max(NODE.widthMin, fitting));
  const meanY = ({ after = [] }: GraphNode) =>
    after.reduce((sum, id) => sum + placed.get(id)!.y, 0) / (after.length || 1);
  byDepth(nodes).forEach((column, depth) => {
    // Fewer edges cross if the nodes are in the order of their predecessors.
    column.sort((a, b) => meanY(a) - meanY(b));
    column.forEach((node, row) => {
      const [x, y] = [depth * (width + GAP.x), row * (NODE.height + GAP.y)];
      placed.set(node.id, { ...node, x, y, width });
    });
  });
  return placed;
}

function edge(from: Placed, to: Placed) {
  const curve = (dy: number) => `c${GAP.x / 2} 0 ${GAP.x / 2} ${dy} ${GAP.x} ${dy}`;
  const start = `M${from.x + from.width} ${from.y + NODE.height / 2}`;
  const skipped = to.x - from.x - from.width - 2 * GAP.x;
  if (skipped < 0) return start + curve(to.y - from.y);
  // A long edge runs between two rows, so that it does not seem to end at the nodes that it passes.
  const below = (NODE.height + GAP.y) / 2;
  return `${start}${curve(below)}h${skipped}${curve(to.y - from.y - below)}`;
}

const arrowhead = ({ x, y }: Placed) => `M${x} ${y + NODE.height / 2}l-.5 -.3v.6z`;
const rem = (length: number) => `${length}rem`;

/** The page must also give the order as text, because only sighted users can follow the edges. */
export function Graph({ nodes }: { nodes: GraphNode[] }) {
  const placed = place(nodes);
  const all = [...placed.values()];
  const width = Math.max(...all.map(({ x, width }) => x + width));
  const height = Math.max(...all.map(({ y }) => y)) + NODE.height + GAP.y;
  const edges = all.flatMap((to) => to.after?.map((id) => edge(placed.get(id)!, to)) ?? []);
  const arrowheads = all.filter(({ after }) => after?.length).map(arrowhead);
  return (
    // Focusable, so that the keyboard can scroll it. Its links would add up to 256 tab stops.
    <div class="graph" role="group" aria-label="Graph" tabIndex={0}>
      <div style={{ width: rem(width), height: rem(height) }}>
        <svg viewBox={`0 0 ${width} ${height}`} aria-hidden="true">
          <path class="edges" d={edges.join("")} />
          <path d={arrowheads.join("")} />
        </svg>
        {all.map(({ id, title, detail, tone = "neutral", href, x, y, width }) => (
          <a
            key={id}
            class={tone}
            href={href}
            tabIndex={href ? -1 : undefined}
            title={title ? `${id}: ${title}` : id}
            style={{ left: rem(x), top: rem(y), width: rem(width), height: rem(NODE.height) }}
          >
            <b>{id}</b>
            <small>{detail}</small>
          </a>
        ))}
      </div>
    </div>
  );
}
