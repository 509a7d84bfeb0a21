import { expect, it } from 'vitest';

import { agentPackageContents } from '#runtime/release/package-files.ts';

it('an agent package has neither the coordinator’s code nor its packages', async () => {
  const names = [...(await agentPackageContents(() => undefined)).files.keys()];
  expect(names).toContain('agent/agent.js');
  expect(names.filter((name) => /^(coordinator|store\/postgres)\/|mikro-orm|aws-sdk/.test(name))).toEqual([]);
}, 60_000);
