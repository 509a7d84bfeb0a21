import { expect, it } from 'vitest';

import { listedSummary } from '#actors/job/views/job-view.ts';
import { outputAdvice } from '#contract/agent/legacy/output-advice.ts';
import type { ListedJob } from '#store/job-list.ts';

function advisedOutputsOf(stored: Pick<ListedJob, 'warning' | 'advisedOutputs'>): string[] | undefined {
  return listedSummary({ state: 'done', reason: null, outline: {}, tally: { counts: {} }, ...stored } as ListedJob).advisedOutputs;
}

it('shows the output patterns that the agent sent, whatever the text of its warning', () => {
  expect(advisedOutputsOf({ warning: `shard 1: the command wrote x, ${outputAdvice(1, ['x'])}`, advisedOutputs: ['y'] })).toEqual(['y']);
});

it('reads the patterns from the warning of an agent up to version 0.4.0, whatever its files are called', () => {
  const patterns = ['*.jpg', "it's", 'a --output b', String.raw`\[1\]`, '.'];
  const line = `shard 1: the command wrote '${outputAdvice(1, ['x'])}', ${outputAdvice(2, patterns)}`;
  expect(advisedOutputsOf({ warning: `${line}\nanother warning` })).toEqual(patterns);
});

it('advises no pattern for another warning', () => {
  const warning = 'shard 1: the command wrote /tmp/a, but /tmp is discarded. Name the file with --output';
  expect(advisedOutputsOf({ warning })).toBeUndefined();
});
