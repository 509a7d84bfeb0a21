import { expect, it } from 'vitest';

import { listedSummary } from '#actors/job/views/job-view.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';
import type { ListedJob } from '#store/job-list.ts';

it('shows warnings, notes and advice by their fields, whatever their texts say', () => {
  const warnings: JobWarning[] = [
    { code: 'uncollected', text: 'add --output x', outputs: ['y'] },
    { code: 'sandbox', text: 'a fact', isNote: true },
    { code: 'grid', text: 'note: still a warning' },
  ];
  expect(listedSummary({ state: 'done', reason: null, outline: {}, tally: { counts: {} }, warnings } as ListedJob)).toMatchObject({
    warnings: [{ code: 'uncollected' }, { code: 'grid' }],
    warning: 'add --output x\nnote: still a warning',
    notes: ['a fact'],
    advisedOutputs: ['y'],
  });
});
