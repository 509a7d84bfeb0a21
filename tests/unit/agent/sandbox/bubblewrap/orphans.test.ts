import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import path from 'node:path';

import { expect, it } from 'vitest';

import { areOrphansReaped } from '#agent/sandbox/bubblewrap/orphans.ts';

const ROOM = path.resolve(import.meta.dirname, '../../../../../agent/sandbox/bubblewrap/orphans.ts');
const PROGRAM = 'unshare';
const NAMESPACE = ['--pid', '--fork', '--mount-proc', '--map-root-user'];

/** As in a container whose first process is an agent. */
function runFirst(script: string): SpawnSyncReturns<string> {
  return spawnSync(PROGRAM, [...NAMESPACE, process.execPath, '--no-warnings', '-e', script], { encoding: 'utf8' });
}

it.runIf(process.platform === 'linux')('processes without a parent are noticed where the first process does that', async () => {
  expect(await areOrphansReaped()).toBe(true);
});

it.runIf(runFirst('0').status === 0)('a container whose first process is an agent ran full of ended processes, and nobody said so', () => {
  const ask = `m.areOrphansReaped({ withinMs: 3_000 })`;
  const said = runFirst(`import(${JSON.stringify(ROOM)}).then(async (m) => { console.log(await ${ask}); process.exit(); })`);
  expect(said.stdout).toBe('false\n');
});
