import { splitCaptured } from '#agent/drivers/process/captured-layers.ts';
import { type Capture, OUTER_OUTPUTS } from '#contract/environments/capture.ts';

import type { Search } from './find-outputs.ts';

/** The searches for the outputs of a captured command: in its working directory, and in the folder `outside` with its other writes. */
export function capturedSearches(search: Search, capture: Capture, outside: string): Search[] {
  const { layers, work, links } = splitCaptured(search.layers, capture, true);
  const prefix = `${OUTER_OUTPUTS}/`;
  const outer = capture.hasOuterOutputs ? search.patterns.filter((pattern) => pattern.startsWith(prefix)) : [];
  const inner = { ...search, layers: [...work, links], patterns: search.patterns.filter((pattern) => !outer.includes(pattern)) };
  const patterns = outer.map((pattern) => pattern.slice(prefix.length));
  return outer.length === 0 ? [inner] : [inner, { workdir: outside, layers, patterns, prefix, isPartial: search.isPartial === true }];
}
