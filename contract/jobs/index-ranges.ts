import { z } from 'zod';

import { MAX_SHARDS } from '../primitives.ts';

/** Index ranges as in `0-9,15,20-100:10`: one shard for each index. A range that starts with a padded number (`001-100`) keeps its width. */

interface Range {
  readonly first: number;
  readonly count: number;
  readonly step: number;
  readonly width: number;
}

const RANGE = /^(\d{1,15})(?:-(\d{1,15})(?::(\d{1,15}))?)?$/;

/** Returns the ranges, or the text of what is wrong. */
function parse(text: string): Range[] | string {
  const ranges: Range[] = [];
  for (const part of text.split(',').map((each) => each.trim())) {
    const [, first, last = first, step = '1'] = RANGE.exec(part) ?? [];
    if (first === undefined && /%\d+$/.test(part))
      return `${JSON.stringify(part)} has a limit after %: set that with --max-parallel or maxParallel`;
    if (first === undefined) return `${JSON.stringify(part)} is not an index or a range: write it like 0-9,15 or 0-100:10`;
    if (Number(last) < Number(first)) return `the range ${part} ends before it starts`;
    if (Number(step) === 0) return `the step of ${part} is 0`;
    const count = Math.floor((Number(last) - Number(first)) / Number(step)) + 1;
    ranges.push({ first: Number(first), count, step: Number(step), width: first.startsWith('0') ? first.length : 0 });
  }
  return ranges;
}

export function rangesOf(text: string): Range[] {
  const ranges = parse(text);
  if (typeof ranges === 'string') throw new RangeError(ranges);
  return ranges;
}

export function indexCount(text: string): number {
  return rangesOf(text).reduce((sum, { count }) => sum + count, 0);
}

/** The index of one shard, as the program receives it. */
export function indexAt(text: string, shard: number): string {
  let rest = shard;
  for (const { first, count, step, width } of rangesOf(text)) {
    if (rest < count) return String(first + rest * step).padStart(width, '0');
    rest -= count;
  }
  throw new RangeError(`the ranges have no shard ${shard}`);
}

export const IndexRanges = z
  .string()
  .max(4096)
  .superRefine((text, context) => {
    const ranges = parse(text);
    if (typeof ranges === 'string') return context.addIssue({ code: 'custom', message: ranges });
    const count = indexCount(text);
    if (count > MAX_SHARDS) context.addIssue({ code: 'custom', message: `the ranges have ${count} indexes; the limit is ${MAX_SHARDS}` });
  });
