import type { ServerResponse } from 'node:http';

import { expect, it } from 'vitest';

import { nodeRequest } from '#runtime/net/node-request.ts';
import { scriptedHttp } from '#tests/support/scripted-http.ts';

it('a connection reset in the middle of a response does not crash the process', async () => {
  let response: ServerResponse | undefined;
  const { url } = await scriptedHttp({ '/sweep': (given) => void (response = given).write('{') });
  const answer = await nodeRequest(new URL('/sweep', url), { method: 'POST', body: '{}' });
  response?.socket?.resetAndDestroy();
  await expect(answer.text()).rejects.toThrow('aborted');
});
