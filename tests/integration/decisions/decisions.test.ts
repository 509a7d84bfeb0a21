import { expect, it } from 'vitest';

import { ROUTES } from '#gateway/access/actions.ts';

import { playDecisions } from './play.ts';
import { DECISIONS, EXEMPT } from './table.ts';

it('every audited route has either a decision or a reason for having none', () => {
  const audited = [...ROUTES].flatMap(([name, { audit }]) => (audit ? name : []));
  const covered = [...Object.keys(DECISIONS), ...Object.values(EXEMPT).flat()];
  expect(covered.toSorted(), 'tests/integration/decisions/table.ts').toEqual(audited.toSorted());
});

it('a restart undoes no decision', () =>
  playDecisions(1, [
    {
      decisions: Object.entries(DECISIONS).filter(([, { isSlow }]) => !isSlow),
      restarts: [
        { of: 'everything', by: 'stop' },
        { of: 'everything', by: 'kill' },
      ],
    },
  ]));
