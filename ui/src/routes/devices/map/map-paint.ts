import type { MapCell } from '#contract/api/cluster-map.ts';

import type { CellKind } from '../../../charts/cell-kinds.ts';
import { paintKind } from '../../../charts/grid-paint.ts';
import type { Palette } from '../../../charts/palette.ts';
import { STATUS_GLYPHS } from '../../../parts/device-glyphs.ts';
import { type Metric, rampColour, rampStep } from './colourings.ts';
import type { MapLayout } from './map-layout.ts';

/** How a cell is drawn: a pattern, a step of the metric's ramp, or a dot for a device that the filters exclude. */
export type Look = CellKind | number | 'filtered';

/** Without a `metric`, a cell shows its device's status. An unknown value is hollow, like an absent device, and never the colour of 0. */
export function lookOf(cell: MapCell, metric: Metric | null): Look {
  if (metric === null) return STATUS_GLYPHS[cell.status];
  if (metric.mark?.applies(cell) === true) return metric.mark.kind;
  const value = metric.value(cell);
  return value === null ? 'blocked' : rampStep(metric, value);
}

export interface MapPicture {
  readonly layout: MapLayout;
  readonly palette: Palette;
  readonly metric: Metric | null;
  /** Device pixels per CSS pixel. */
  readonly ratio: number;
  /** For each cell, in the order of `layout.corners`. */
  readonly looks: readonly Look[];
  readonly selected: readonly boolean[];
}

/** More cells would not fit into one frame on a machine without a GPU. */
const MAX_PATCHED_CELLS = 2_500;

/**
 * Draws the cells that differ from `before`, which must be what the canvas shows. Returns what it shows then: `picture`, or a mix of both if
 * cells are left for the next frame.
 */
export function paintMap(pen: CanvasRenderingContext2D, picture: MapPicture, before: MapPicture | null): MapPicture {
  const { layout, palette, metric, ratio, looks, selected } = picture;
  const isPatch = before?.layout === layout && before.palette === palette && before.metric === metric;
  if (!isPatch) pen.clearRect(0, 0, pen.canvas.width, pen.canvas.height);
  const side = Math.round(layout.side * ratio);
  const groups = new Map<Look, (readonly [number, number])[]>();
  const frames: (readonly [number, number])[] = [];
  let slot = 0;
  let patched = 0;
  for (; slot < looks.length && patched < MAX_PATCHED_CELLS; slot++) {
    const look = looks[slot] ?? 'filtered';
    if (isPatch && before.looks[slot] === look && before.selected[slot] === selected[slot]) continue;
    const [x = 0, y = 0] = layout.corners[slot] ?? [];
    const corner = [Math.round(x * ratio), Math.round(y * ratio)] as const;
    if (isPatch) patched += 1;
    // A solid colour fully covers the previous one. Hatching extends into the gap around its cell, so it needs clearing.
    if (isPatch && (typeof look !== 'number' || typeof before.looks[slot] !== 'number'))
      pen.clearRect(corner[0] - 1, corner[1] - 1, side + 2, side + 2);
    const group = groups.get(look);
    if (group === undefined) groups.set(look, [corner]);
    else group.push(corner);
    if (selected[slot] === true) frames.push(corner);
  }

  const squares = (colour: string, corners: readonly (readonly [number, number])[], inset: number): void => {
    pen.fillStyle = colour;
    for (const [x, y] of corners) pen.fillRect(x + inset, y + inset, side - 2 * inset, side - 2 * inset);
  };
  for (const [look, corners] of groups) {
    if (look === 'filtered') squares(palette.line, corners, Math.floor(side * 0.38));
    else if (typeof look === 'number') squares(rampColour(look, palette.line, palette[metric?.colour ?? 'verdigris']), corners, 0);
    else paintKind(pen, look, corners, side, palette, ratio);
  }
  const line = Math.max(1, Math.round(side / 9));
  pen.strokeStyle = palette.ink;
  pen.lineWidth = line;
  for (const [x, y] of frames) pen.strokeRect(x + line / 2, y + line / 2, side - line, side - line);
  if (!isPatch || slot === looks.length) return picture;
  return {
    ...picture,
    looks: looks.slice(0, slot).concat(before.looks.slice(slot)),
    selected: selected.slice(0, slot).concat(before.selected.slice(slot)),
  };
}
