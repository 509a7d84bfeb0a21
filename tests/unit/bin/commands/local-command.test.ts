import { expect, it } from 'vitest';

import { localCommand } from '#bin/commands/jobs/run/local-command.ts';

it('leaves --apply out of the command that runs a failed shard here', () => {
  expect(localCommand(['run', '--apply', '--each', 'a', '--', 'false'], 1)).toMatch(/ run --local --shard 1 --each a -- false$/);
});
