import { expect, it } from 'vitest';

import { startLocalAgent } from '#bin/commands/coordinator/local-agent.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('an agent that is stopped before it has its token does not start', async () => {
  const token = Promise.withResolvers<string>();
  const dataFolder = await temporaryFolder('local-agent');
  const coordinator = { enrolmentToken: () => token.promise };
  const agent = startLocalAgent({ coordinator, url: 'http://127.0.0.1:1', dataFolder, level: 'silent' });
  const stopped = agent.stop();
  token.resolve('a token');
  await expect(stopped).resolves.toBeUndefined();
});
