import { expect, it } from 'vitest';

import { listedSummary } from '#actors/job/views/job-view.ts';
import type { ListedJob } from '#store/job-list.ts';

it('shows warnings and notes by their fields, also with the codes of earlier releases', () => {
  const warnings = [
    { code: 'uncollected', text: 'add --output x', outputs: ['y'] },
    { code: 'sandbox', text: 'a fact', isNote: true },
    { code: 'grid', text: 'note: still a warning' },
  ];
  expect(listedSummary({ state: 'done', reason: null, outline: {}, tally: { counts: {} }, warnings } as ListedJob)).toMatchObject({
    warnings: [{ code: 'uncollected' }, { code: 'grid' }],
    warning: 'add --output x\nnote: still a warning',
    notes: ['a fact'],
  });
});
