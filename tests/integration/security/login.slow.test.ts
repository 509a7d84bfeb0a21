import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { ensureUiBuilt } from '#bin/launcher/build-ui.ts';
import { pinnedFetch, pinOrigins } from '#runtime/net/pinned.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const CTRL_C = '\x03';

it.each([
  ['a login', 'credentials.json', 'credentials.json', []],
  ['stored logins turned off', 'none', 'data/admin.key', []],
  ['a login that cannot be stored', '/dev/null/credentials.json', 'data/admin.key', []],
  ['the option of installed services', 'credentials.json', 'credentials.json', ['--hide-key']],
])('with %s, a log says where the first admin key is, and does not contain it', async (_case, CORPGRID_CREDENTIALS, place, more) => {
  const cwd = await temporaryFolder('first-key');
  const args = ['up', '--no-ui', '--port', '0', '--data', 'data', ...more];
  const up = spawn(process.execPath, [CORPGRID, ...args], { cwd, env: { ...process.env, CORPGRID_CREDENTIALS } });
  const closed = once(up, 'close');
  onTestFinished(async () => void (up.kill() && (await closed)));
  let output = '';
  for (const stream of [up.stdout, up.stderr]) stream.on('data', (chunk: Buffer) => void (output += chunk.toString()));
  await expect.poll(() => output, { timeout: 180_000 }).toContain('Ctrl-C stops it');
  const file = path.join(cwd, place);
  expect(output).not.toMatch(/cg\w?_/);
  expect(output).toContain(file);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  const env = { CORPGRID_URL: /runs at (\S+)/.exec(output)[1], CORPGRID_KEY: /cg_\w+/.exec(readFileSync(file, 'utf8'))[0] };
  expect(await runCorpgrid(['whoami'], env)).toMatchObject({ code: 0, stdout: expect.stringContaining('first admin') });
});

it('the user who starts a grid needs no key, and another user logs in and out', async () => {
  await ensureUiBuilt();
  const folder = await temporaryFolder('login');
  const homeOf = (user: string) => ({ XDG_CONFIG_HOME: path.join(folder, user), CORPGRID_CREDENTIALS: '' });
  const [operator, colleague] = [homeOf('operator'), homeOf('colleague')];
  const command = `'${process.execPath}' '${CORPGRID}' up --tls auto --port 0 --data '${path.join(folder, 'data')}'`;
  const up = spawn('script', ['--quiet', '--flush', '--return', '--command', command, '/dev/null'], {
    env: { ...process.env, ...operator },
  });
  const closed = once(up, 'close');
  onTestFinished(async () => {
    up.stdin.write(CTRL_C);
    await closed;
  });
  let output = '';
  up.stdout.on('data', (chunk: Buffer) => void (output += chunk.toString()));
  await expect.poll(() => output, { timeout: 180_000 }).toContain('Ctrl-C stops it');
  const [, url = '', code] = /open it: +(\S+)\/#code=(\w+)/.exec(output) ?? [];
  const pin = /sha256\/\/\S+/.exec(output)?.[0] ?? '';
  expect(output).not.toContain('#key=');
  expect(output).toMatch(/admin key: +cg_/);
  expect(statSync(path.join(folder, 'operator/corpgrid/credentials.json')).mode & 0o777).toBe(0o600);

  pinOrigins([url], pin);
  const redeem = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ code }) };
  expect((await pinnedFetch(`${url}/api/sign-in`, redeem)).status).toBe(201);
  expect((await pinnedFetch(`${url}/api/sign-in`, redeem)).status).toBe(401);
  expect((await pinnedFetch(`${url}/api/jobs`)).status).toBe(401);

  const created = await runCorpgrid(['keys', 'create', 'ann', '--role', 'viewer', '--expires', '2h', '--models', 'a, b*'], operator);
  expect((await runCorpgrid(['keys'], operator)).stdout).toMatch(/ann +default +viewer +valid +20\S+Z +a,b\*/);
  expect((await runCorpgrid(['events', '--find', 'ann'], operator)).stdout).toMatch(/first admin +created the key ann +role: viewer/);
  expect((await runCorpgrid(['events', '--since', '1h', '--requests'], operator)).stdout).toMatch(
    /first admin +POST \/api\/keys .* name="ann".* role="viewer"/,
  );

  expect(await runCorpgrid(['login', url, '--pin', pin, '--key', 'cg_wrong'], colleague)).toMatchObject({ code: 2 });
  expect(await runCorpgrid(['jobs', '--url', url], colleague)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('corpgrid login'),
  });
  const options = { input: created.stdout, env: { ...process.env, ...colleague }, encoding: 'utf8' } as const;
  expect(execFileSync(process.execPath, [CORPGRID, 'login', url, '--pin', pin], options)).toContain('as ann (viewer, tenant default)');
  expect(await runCorpgrid(['jobs', '--json'], colleague)).toMatchObject({ code: 0, stdout: '[]\n' });
  expect((await runCorpgrid(['logout'], colleague)).stdout).toContain(`logged out of ${url}`);
  expect(await runCorpgrid(['jobs', '--url', url], colleague)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('no key was given'),
  });
});
