import { expect, it } from 'vitest';

import { enrol } from '#agent/state/enrol.ts';
import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { json, scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('enrols at the next coordinator if one is on standby or does not answer, and does not blame the token', async () => {
  const problem = { code: 'UNREACHABLE', message: 'this coordinator is on standby' };
  const reply = { device: 'dev-0123456789', gridKey: generateKeyPair().publicKey };
  const standby = await scriptedHttp({ '/api/enrol': json(problem, 503, { [STANDBY_HEADER]: '1' }) });
  const broken = await scriptedHttp({ '/api/enrol': (response) => void response.destroy() });
  const serving = await scriptedHttp({ '/api/enrol': json(reply) });
  const options = { url: standby.url, token: 'token', name: 'new', key: generateKeyPair(), folder: await temporaryFolder('enrol') };
  await expect(enrol(options)).rejects.toMatchObject(problem);
  expect(await enrol({ ...options, more: [broken.url, serving.url] })).toMatchObject({ ...reply, url: standby.url });
});
