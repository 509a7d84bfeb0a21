import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

it('a login line has no key, but a code that gives that key once, unless it was revoked', async () => {
  const grid = await startTestGrid();
  const { key, id, ...lines } = JSON.parse((await grid.corpgrid('keys', 'create', 'ann', '--role', 'viewer', '--json')).stdout);
  expect(JSON.stringify(lines)).not.toContain(key);
  const [, ...login] = lines.loginInstalled.split(' ');
  const download = async (): Promise<number> =>
    (await fetch(`${grid.url}/api/cli/files/none`, { headers: { authorization: `Bearer ${login.at(-1)}` } })).status;
  // A file that does not exist is refused only after the code was accepted.
  expect(await download()).toBe(404);
  await expect(createGridClient({ url: grid.url, key: login.at(-1) }).whoami()).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });

  const env = { CORPGRID_CREDENTIALS: path.join(grid.folder, 'credentials.json') };
  expect((await runCorpgrid(login, env)).stdout).toContain('as ann (viewer, tenant default)');
  expect(readFileSync(env.CORPGRID_CREDENTIALS, 'utf8')).toContain(key);
  const redeem = createGridClient({ url: grid.url, key: undefined }).signIn.redeemCode;
  await expect(redeem(login.at(-1))).rejects.toThrow('already used');
  expect(await download()).toBe(401);

  const { code, expiresAt } = await createGridClient({ url: grid.url, key }).createLoginCode(key);
  expect(Math.round((expiresAt - Date.now()) / 86_400_000)).toBe(3);
  await grid.client.revokeKey(id);
  await expect(redeem(code)).rejects.toThrow('revoked');
  await expect(grid.client.createLoginCode(key)).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'key' });
  expect(JSON.stringify(await grid.client.events({}))).not.toMatch(/cgl_|cg_\w+_/);
});
