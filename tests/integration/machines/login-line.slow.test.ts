import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { pipeline } from 'node:stream';
import { connect, createServer } from 'node:tls';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { COMMANDS } from '#bin/program.ts';
import { LEVEL, LEVEL_HEADER } from '#contract/level.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { createKey, createMachine, createToken, type TestMachine, untilJoined } from '#tests/support/test-machine.ts';

const CORPGRID = '~/.local/bin/corpgrid';

describe('the login line', () => {
  let grid: Grid;

  beforeAll(async () => {
    grid = await startGrid({ environment: { CORPGRID_TLS: 'auto' } });
    await grid.startAgent('worker');
  });
  afterAll(() => endWithoutLeak(grid));

  function newMachine(): TestMachine {
    const machine = createMachine();
    onTestFinished(() => machine.end());
    return machine;
  }

  it('takes a colleague with an empty home and curl to a finished job', async () => {
    const machine = newMachine();
    const { login, id } = await createKey(grid, 'ann', '--tenant', 'physics', '--expires', '90d');
    expect(login).toContain(`--pinnedpubkey "${grid.pin}"`);
    const startedAt = performance.now();
    const installed = await machine.run(login);
    expect(installed).toMatchObject({
      code: 0,
      output: expect.stringContaining(`logged in to ${grid.url} as ann (submitter, tenant physics)`),
    });
    expect(installed.output).toContain(`next: ${CORPGRID} --help`);
    expect(await machine.run(`${CORPGRID} run --no-workdir -- echo hello`)).toMatchObject({
      code: 0,
      output: expect.stringContaining('hello\n'),
    });
    console.info(`from the line to a finished job in ${Math.round(performance.now() - startedAt)} ms`);

    const identity: unknown = JSON.parse((await machine.run(`${CORPGRID} whoami --json`)).output);
    expect(identity).toMatchObject({ url: grid.url, keyId: id, name: 'ann', role: 'submitter', expiresAt: expect.any(Number) });
    expect(statSync(path.join(machine.home, '.config/corpgrid/credentials.json')).mode & 0o077).toBe(0);
    expect((await machine.run(`${CORPGRID} results nothing`)).output).toContain(`fix: \`${CORPGRID} jobs\` lists them`);

    // These load the packer, the table's writer and the sandbox.
    const work = `mkdir work && cd work && printf "n\\n2\\n" >rows.csv && ${CORPGRID} run --csv rows.csv`;
    const table = await machine.run(
      `sh -c '${work} --table - -- expr {n} + 40 && ${CORPGRID} run --local --csv rows.csv -- expr {n} + 50'`,
    );
    expect(table).toMatchObject({ code: 0, output: expect.stringMatching(/42.*52/s) });

    expect((await machine.run(`${CORPGRID} uninstall`)).code).toBe(0);
    expect(readdirSync(machine.home).sort()).toEqual(['.config', 'work']);
  });

  it('from the error of an outdated CLI replaces that CLI, and keeps its login', async () => {
    const machine = newMachine();
    const { login, key } = await createKey(grid, 'late');
    await machine.run(login);
    const headers = { authorization: `Bearer ${key}`, [LEVEL_HEADER]: String(LEVEL - 1) };
    const { message } = (await (await pinnedFetch(`${grid.url}/api/jobs`, { headers })).json()) as { message: string };
    const updated = await machine.run(message.slice(message.indexOf('sh -c')));
    expect(updated).toMatchObject({ code: 0, output: expect.stringContaining('installed the CLI') });
    expect((await machine.run(`${CORPGRID} whoami`)).output).toMatch(/^late \(submitter/);
  });

  it('installs the proxy as a service whose command still runs after a second line', async () => {
    const machine = newMachine();
    const { login } = await createKey(grid, 'proxy', '--role', 'inference');
    await machine.run(login);
    machine.provide('systemctl', 'echo Version=257');
    expect(await machine.run(`${CORPGRID} service install proxy --port 0`)).toMatchObject({ code: 0 });
    expect(await machine.run(login)).toMatchObject({ code: 1, output: expect.stringContaining('already used') });
    expect((await machine.run((await createKey(grid, 'proxy', '--role', 'inference')).login)).code).toBe(0);
    const unit = path.join(machine.home, '.config/systemd/user/corpgrid-proxy.service');
    const service = machine.start(/^ExecStart=(.+)/m.exec(readFileSync(unit, 'utf8'))[1]);
    await expect.poll(() => service.output(), { timeout: 30_000 }).toContain('serving the models');
    const [url] = /http:\/\/127\S+/.exec(service.output());
    expect((await machine.run(`curl -s ${url}/api/tags`)).output).toBe('{"models":[]}');
    expect(await service.stop()).toBe(0);
    expect((await machine.run(`${CORPGRID} uninstall`)).code).toBe(0);
    expect(machine.files().filter((file) => file.includes('proxy'))).toEqual([]);
  });

  it('installs every command but those of a coordinator, for any role, and a second line replaces the login', async () => {
    const machine = newMachine();
    await machine.run((await createKey(grid, 'first')).login);
    expect((await machine.run((await createKey(grid, 'chat', '--role', 'inference')).login)).code).toBe(0);
    expect((await machine.run(`${CORPGRID} whoami`)).output).toMatch(/^chat \(inference, tenant default\) at https:.*expires: never/s);
    expect(readdirSync(path.join(machine.folder, '../cli/node'))).toHaveLength(1);

    const { output: help } = await machine.run(`${CORPGRID} --help`);
    const names = Object.values(COMMANDS).flatMap((modules) => modules.flatMap(([listed]) => listed.split(' ')));
    expect(names.filter((name) => !help.includes(`\n  ${name} `))).toEqual(['up', 'db']);
    expect((await machine.run(`${CORPGRID} service install proxy --print`)).output).toContain('/cli/start.mjs" "proxy"');
    const proxy = machine.start(`${CORPGRID} proxy --port 0 --json`);
    await expect.poll(() => proxy.output(), { timeout: 30_000 }).toContain('}');
    expect((await machine.run(`curl -s ${JSON.parse(proxy.output()).url}/api/tags`)).output).toBe('{"models":[]}');
    expect(await proxy.stop()).toBe(0);
    for (const command of ['up --port 1', 'db export file', 'db compact', 'release key --key-dir keys', 'keys recover']) {
      const output = expect.stringMatching(/does not include this command\n  fix: .*a clone .* the npm package/) as unknown;
      expect(await machine.run(`${CORPGRID} ${command}`), command).toMatchObject({ code: 2, output });
    }
    expect(machine.files().filter((file) => /releases\/\w+\/(coordinator|store\/postgres)|mikro-orm|aws-sdk/.test(file))).toEqual([]);

    // A module that the packer missed would fail only when a user runs its command.
    const importAll = `for (const file of (await import('node:fs')).globSync('.local/share/corpgrid/cli/releases/*/{bin,sdk}/*/**/*.js'))
      if (!file.endsWith('.main.js')) await import('./' + file).catch((error) => error.code === 'BAD_CONFIGURATION' || console.log(file, error));`;
    writeFileSync(path.join(machine.home, 'all.mjs'), importAll);
    expect(await machine.run('.local/share/corpgrid/cli/node/*/bin/node all.mjs')).toEqual({ code: 0, output: '' });
  });

  it('installs nothing with a revoked key, another pin or another grid key', async () => {
    const machine = newMachine();
    const { login, id } = await createKey(grid, 'bob');
    const refusal = async (line: string): Promise<string> => {
      const { code, output } = await machine.run(line);
      expect([code === 0, machine.files()]).toEqual([false, []]);
      return output;
    };
    expect(await refusal(login.replaceAll(grid.pin ?? '', `sha256//${'A'.repeat(43)}=`))).toContain('does not match pinned public key');
    expect(await refusal(login.replace(grid.gridKey, 'a'.repeat(64)))).toContain('not signed by the key');
    await grid.client.revokeKey(id);
    expect(await refusal(login)).toContain('its key was revoked');
  });

  it('shares the login and the command’s name with a machine that joins later', async () => {
    const machine = newMachine();
    const linked = (): string => readlinkSync(path.join(machine.home, '.local/bin/corpgrid'));
    await machine.run((await createKey(grid, 'cy')).login);
    const agent = machine.start(`${(await createToken(grid)).join} --no-service --name desk --slots 1`);
    await untilJoined(grid, 'desk', agent);
    expect(linked()).toContain('/machine/');
    expect((await machine.run(`${CORPGRID} whoami`)).output).toMatch(/^cy /);
    await agent.stop();
    await machine.run(`${CORPGRID} uninstall`);
    expect(linked()).toContain('/cli/');
  });

  it('does not write the key to stderr, and prints the lines only on a terminal', async () => {
    const { stdout, stderr } = await grid.corpgrid('keys', 'create', 'script');
    expect(stdout).toMatch(/^cg_\w+\n$/);
    expect(stderr).toContain('--json');
    expect(stderr).not.toContain('cg_');

    const { key } = await createKey(grid, 'operator', '--role', 'admin');
    const env = { CORPGRID_URL: grid.url, CORPGRID_PIN: grid.pin ?? '', CORPGRID_KEY: key };
    const onTerminal = { ...env, NODE_OPTIONS: '--import=data:text/javascript,process.stdout.isTTY=true' };
    const shown = await runCorpgrid(['keys', 'create', 'person'], onTerminal);
    expect(shown.stdout).toContain(`corpgrid login ${grid.url} --pin ${grid.pin} --code cgl_`);
    expect(shown.stdout.match(/cg_/g)).toHaveLength(1);
    expect(shown.stderr).not.toContain('cg_');
  });

  it.each([
    ['keys', 'create', 'dee'],
    ['tokens', 'create'],
  ])('is not printed by `%s %s` with the coordinator’s pin behind a proxy that has another certificate', async (...command) => {
    const { caFile, certFile, keyFile, pin } = await writeCompanyCertificate(await temporaryFolder('proxy'));
    const proxy = createServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) }, (client) => {
      const coordinator = connect({ host: '127.0.0.1', port: Number(new URL(grid.url).port), rejectUnauthorized: false });
      pipeline(client, coordinator, client, () => undefined);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void proxy.close());
    const url = `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const { key } = await createKey(grid, 'behind', '--role', 'admin');
    async function pinsWith(env: Record<string, string>): Promise<string[]> {
      const { stdout, stderr } = await runCorpgrid([...command, '--json', '--url', url], { CORPGRID_KEY: key, ...env });
      expect(stdout, stderr).toContain(url);
      return [...new Set(stdout.match(/sha256\/\/[\w+/]+=/g))];
    }
    expect(await pinsWith({ CORPGRID_PIN: pin })).toEqual([pin]);
    expect(await pinsWith({ NODE_EXTRA_CA_CERTS: caFile })).toEqual([]);
  });
});
