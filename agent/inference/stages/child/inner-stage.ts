import { BadFrame, FrameReader, FrameWriter, routeOf } from '#contract/inference/stage-frame.ts';

import type { RouteFailure } from '../stage-protocol.ts';
import type { LoadedSlice } from './loaded-slice.ts';

export interface RingOutlet {
  sendFrame(frame: Uint8Array): void;
  routeFailed(failure: RouteFailure): void;
}

/**
 * Runs any stage of a split model but the last. Returns the function that takes the previous stage's frames, and computes each complete
 * batch. A route is a numbered period in which the stages are unchanged and lose no frame. After a bad frame it drops the rest of that
 * route, because its caches no longer match those of the other stages.
 */
export function serveFrames(
  slice: Pick<LoadedSlice, 'shape' | 'forward'> & { readonly cache: { clear(): void } },
  outlet: RingOutlet,
): (frame: Uint8Array) => void {
  let current: { readonly reader: FrameReader; readonly writer: FrameWriter } | undefined;
  const failedRoutes = new Set<number>();
  return (frame) => {
    let route = current?.reader.route ?? 0;
    try {
      route = routeOf(frame);
      if (route < (current?.reader.route ?? 0) || failedRoutes.has(route)) return;
      const { width } = slice.shape;
      const next =
        current?.reader.route === route ? current : { reader: new FrameReader(route, slice.shape), writer: new FrameWriter(route, width) };
      const batch = next.reader.read(frame);
      // Only a valid first frame starts a route. A damaged route number would otherwise make all later routes look old.
      if (next !== current) {
        current = next;
        failedRoutes.clear();
        slice.cache.clear();
      }
      if (batch === undefined) return;
      for (const result of next.writer.framesOf({ segments: batch.segments, rows: slice.forward(batch) })) outlet.sendFrame(result);
    } catch (error) {
      if (!(error instanceof BadFrame)) throw error;
      if (failedRoutes.has(route)) return;
      failedRoutes.add(route);
      outlet.routeFailed(badFrameFailure(route, error));
    }
  };
}

export function badFrameFailure(route: number, error: BadFrame): RouteFailure {
  return { route, code: 'BAD_FRAME', reason: `a frame from the previous stage was refused: ${error.message}` };
}
