import { BadFrame, FrameReader, FrameWriter, routeOf } from '#contract/inference/stage-frame.ts';

import type { RouteFailure } from '../stage-protocol.ts';
import type { LoadedSlice } from './loaded-slice.ts';

export interface RingOutlet {
  sendFrame(frame: Uint8Array): void;
  routeFailed(failure: RouteFailure): void;
}

/**
 * Runs a stage before the head: returns the function that takes its frames, and computes each batch once it is complete. After a bad frame
 * it drops the rest of that route, because its caches no longer match those of the other stages.
 */
export function serveFrames(
  slice: Pick<LoadedSlice, 'shape' | 'forward'> & { readonly cache: { clear(): void } },
  outlet: RingOutlet,
): (frame: Uint8Array) => void {
  let current: { readonly reader: FrameReader; readonly writer: FrameWriter; hasFailed: boolean } | undefined;
  return (frame) => {
    try {
      const route = routeOf(frame);
      if (current === undefined || route > current.reader.route) {
        slice.cache.clear();
        current = { reader: new FrameReader(route, slice.shape), writer: new FrameWriter(route, slice.shape.width), hasFailed: false };
      }
      if (route < current.reader.route || current.hasFailed) return;
      const batch = current.reader.read(frame);
      if (batch === undefined) return;
      for (const result of current.writer.framesOf({ segments: batch.segments, rows: slice.forward(batch) })) outlet.sendFrame(result);
    } catch (error) {
      if (!(error instanceof BadFrame)) throw error;
      if (current?.hasFailed === true) return;
      if (current !== undefined) current.hasFailed = true;
      outlet.routeFailed(badFrameFailure(current?.reader.route ?? 0, error));
    }
  };
}

export function badFrameFailure(route: number, error: BadFrame): RouteFailure {
  return { route, code: 'BAD_FRAME', reason: `a frame from the previous stage was refused: ${error.message}` };
}
