import type { ShardCounts } from '#contract/api/live.ts';

import { CELL_LABELS, type CellKind } from './cell-kinds.ts';

/** A part of a bar: a number of cells of one kind. */
export interface Segment {
  readonly kind: CellKind;
  readonly cells: number;
}

/**
 * A job's shards in the order of the bar: accepted first, pending last. Empty segments are left out. `stopped`: the job has failed or was
 * cancelled.
 */
export function segmentsOf(counts: ShardCounts, stopped = false): Segment[] {
  const accepted: Segment = { kind: 'agreed', cells: acceptedOf(counts) };
  const all: Segment[] = stopped
    ? [
        accepted,
        { kind: 'failed', cells: counts.failed },
        { kind: 'blocked', cells: counts.voting + counts.leased },
        { kind: 'waiting', cells: counts.pending + counts.blocked },
      ]
    : [accepted, ...openSegments(counts)];
  return all.filter((segment) => segment.cells > 0);
}

function openSegments(counts: ShardCounts): Segment[] {
  return [
    { kind: 'voting', cells: counts.voting },
    { kind: 'running', cells: counts.leased },
    { kind: 'failed', cells: counts.failed },
    { kind: 'waiting', cells: counts.pending },
    { kind: 'blocked', cells: counts.blocked },
  ];
}

/** Shards whose result is accepted, sealed or not. */
export function acceptedOf(counts: ShardCounts): number {
  return counts.provisional + counts.sealed;
}

/** The bar as text, for screen readers. */
export function segmentsText(segments: readonly Segment[], labels = CELL_LABELS): string {
  return `Shards: ${segments.map((segment) => `${segment.cells} ${labels[segment.kind]}`).join(', ') || 'none yet'}`;
}
