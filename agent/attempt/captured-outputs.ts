import { splitCaptured } from '#agent/drivers/process/captured-layers.ts';
import { type Capture, OUTER_OUTPUTS } from '#contract/environments/capture.ts';

import type { Search } from './find-outputs.ts';

/**
 * The searches for the outputs of a command with a local view: in its working directory, and in the folder `outside` with its other writes. `prefix`
 * precedes the found names in the result.
 */
export function capturedSearches(search: Search, capture: Capture, outside: string | undefined): { search: Search; prefix: string }[] {
  const { layers, work, links, standIns } = splitCaptured(
    search.layers,
    { ...capture, hasOuterFiles: capture.hasOuterFiles ?? capture.hasOuterNames },
    true,
  );
  const prefix = `${OUTER_OUTPUTS}/`;
  const outer = (capture.hasOuterOutputs && search.patterns?.filter((pattern) => pattern.startsWith(prefix))) || [];
  const inner: Search = {
    ...search,
    layers: [...work, links],
    patterns: search.patterns?.filter((pattern) => !outer.includes(pattern)),
    captured: { hidden: standIns },
  };
  if (outside === undefined || outer.length === 0) return [{ search: inner, prefix: '' }];
  const patterns = outer.map((pattern) => pattern.slice(prefix.length));
  // An input that is missing in `outside` has only not been written to.
  const beside: Search = { workdir: outside, seenAs: [''], layers, patterns, captured: { isOutside: true, hidden: layers } };
  return [
    { search: inner, prefix: '' },
    { search: beside, prefix },
  ];
}
