import { it } from 'vitest';

import { RUN_SEED } from '#tests/support/run-seed.ts';

import { playDecisions } from './play.ts';
import type { Restart } from './scene.ts';
import { DECISIONS } from './table.ts';

const all = Object.entries(DECISIONS);
const restartsOf = (...parts: Restart['of'][]): Restart[] =>
  parts.flatMap((of) => [
    { of, by: 'stop' },
    { of, by: 'kill' },
  ]);

it('no restart of the agents, the coordinator or both undoes a decision, also one that was made after a restart', () =>
  playDecisions(RUN_SEED, [
    { decisions: all, restarts: restartsOf('agents', 'coordinator') },
    { decisions: all.filter(([, { isSlow }]) => !isSlow), restarts: restartsOf('everything') },
  ]));
