import { expect, it } from 'vitest';

import { terminalLog } from '#bin/terminal/terminal-log.ts';

it('removes control characters, so that an untrusted value cannot control the terminal or forge lines', () => {
  const lines: string[] = [];
  terminalLog(
    'info',
    (line) => lines.push(line),
    () => 0,
  ).info({ reason: 'gone\u001b[2J\n12:00:00  all is well\u009b' }, 'refused');
  expect(lines).toEqual([expect.stringMatching(/^\P{Cc}+ refused \(reason gone \[2J 12:00:00 {2}all is well \)\n$/u)]);
});

it('writes readable lines without JSON and without secrets', () => {
  const lines: string[] = [];
  const log = terminalLog(
    'info',
    (line) => lines.push(line.replace(/^\d\d:\d\d:\d\d {2}/, '')),
    () => 0,
  );
  log.info({ connected: true, kinds: ['wasm', 'process'], none: [], nested: [{}] }, 'connected');
  log.debug({}, 'too small to tell');
  log.child({ job: 'j1' }).warn({ shard: 3, token: 'cgt_secret', error: new Error('no room') }, 'attempt failed');
  expect(lines).toEqual(['connected (kinds wasm process)\n', 'warn: attempt failed (job j1, shard 3, no room)\n']);
});
