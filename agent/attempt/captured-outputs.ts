import type { LeftFiles } from '#agent/drivers/driver.ts';
import { below, splitCaptured } from '#agent/drivers/process/captured-layers.ts';
import { isPythonLayer } from '#agent/drivers/process/python-mounts.ts';
import { type Capture, OUTER_OUTPUTS } from '#contract/environments/capture.ts';

import type { Search } from './find-outputs.ts';
import { LinkEnds } from './link-ends.ts';

/**
 * The searches for the outputs of a command with a local view: in its working directory, and in the folder `outside` with its other writes. `prefix`
 * precedes the found names in the result.
 */
export function capturedSearches(
  search: Search & Pick<LeftFiles, 'linked'>,
  capture: Capture,
  outside: string | undefined,
): { search: Search; prefix: string }[] {
  const hasOuterFiles = capture.hasOuterFiles ?? (outside === undefined ? undefined : capture.hasOuterNames);
  const captured = splitCaptured(search.layers, { ...capture, hasOuterFiles }, true);
  const { layers, work, links, standIns } = captured;
  const prefix = `${OUTER_OUTPUTS}/`;
  const outer = (capture.hasOuterOutputs && search.patterns?.filter((pattern) => pattern.startsWith(prefix))) || [];
  const { linked } = search;
  const inWork = linked ? [...work.filter(({ isOwn }) => !isOwn), links, below(linked.layer, capture.workdir.slice(1))] : [...work, links];
  const ends = outside ? new LinkEnds(linked, captured, { workdir: search.workdir, outside, seenAs: capture.workdir }) : undefined;
  const inner: Search = {
    ...search,
    layers: inWork,
    patterns: search.patterns?.filter((pattern) => !outer.includes(pattern)),
    captured: { hidden: [...standIns, ...layers, ...work.filter(isPythonLayer)], ends },
  };
  if (outside === undefined || outer.length === 0) return [{ search: inner, prefix: '' }];
  const patterns = outer.map((pattern) => pattern.slice(prefix.length));
  const ofRoot = layers.concat(linked?.layer ?? []);
  // An input that is missing in `outside` has only not been written to.
  const beside: Search = { workdir: outside, seenAs: [''], layers: ofRoot, patterns, captured: { isOutside: true, hidden: ofRoot } };
  return [
    { search: inner, prefix: '' },
    { search: beside, prefix },
  ];
}
