import type { View } from '#contract/jobs/view.ts';

/** The position of one shard's tile, in the picture's pixels. Tiles at the right and bottom edges may be smaller. */
export interface Tile {
  readonly x: number;
  readonly y: number;
  readonly width: number;
  readonly height: number;
}

export function tileColumns(view: View): number {
  return Math.ceil(view.width / view.tile);
}

/** Null when the shard lies outside the picture. */
export function tileOf(view: View, shard: number): Tile | null {
  const columns = tileColumns(view);
  const x = (shard % columns) * view.tile;
  const y = Math.floor(shard / columns) * view.tile;
  if (shard < 0 || y >= view.height) return null;
  return { x, y, width: Math.min(view.tile, view.width - x), height: Math.min(view.tile, view.height - y) };
}

/** Converts 8-bit RGB rows to the RGBA of a canvas. Null if the bytes do not have the size of one tile. */
export function rgbToRgba(rgb: Uint8Array, tile: Tile): Uint8ClampedArray<ArrayBuffer> | null {
  const pixels = tile.width * tile.height;
  if (rgb.length !== pixels * 3) return null;
  const rgba = new Uint8ClampedArray(pixels * 4);
  for (let from = 0, to = 0; from < rgb.length; from += 3, to += 4) {
    rgba[to] = rgb[from] ?? 0;
    rgba[to + 1] = rgb[from + 1] ?? 0;
    rgba[to + 2] = rgb[from + 2] ?? 0;
    rgba[to + 3] = 255;
  }
  return rgba;
}

/** The factor by which the canvas is smaller than the picture, because browsers refuse or slow down on hundreds of megapixels. */
export function canvasScale(view: View): number {
  return Math.min(1, 4096 / Math.max(view.width, view.height));
}
