import { once } from 'node:events';
import { chmodSync, existsSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { proxyVariables } from '#agent/network/proxy.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { writeLayer } from '#tests/support/run-command.ts';

const { run, outputOf, reasonOf, folder, sandboxes } = commandDriver();

describe('a command with a network', () => {
  const server = createServer((request, response) => void (request.url === '/held' || response.end(`served ${request.url}`)));
  let target = '';
  beforeAll(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    target = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  afterAll(() => void server.close());

  const allowing = (allowed: string | null): Partial<PreparedProcess> => ({
    env: proxyVariables([target]),
    network: { scopeFor: (each) => (each === allowed ? 'local' : null), explain: (refusal) => `refused ${refusal.target}` },
  });

  it('reaches an allowed server only through the proxy, with no process beside its own', async () => {
    const script = `curl -sS http://${target}/a; curl -sS -p http://${target}/b; curl -s --noproxy '*' http://${target}/c; echo " $?"; echo /proc/[0-9]*`;
    const { output, stderr } = await run({ run: script, process: allowing(target) });
    expect([output, stderr]).toEqual(['served /aserved /b 7\n/proc/1 /proc/2\n', '']);
  });

  it('has the rules of its own attempt in a warm sandbox, and finds a refusal in its log', async () => {
    await outputOf({ job: 'warm', run: 'true', process: allowing(target) });
    const before = sandboxes();
    const { output, stderr } = await run({ job: 'warm', run: `curl -s http://${target}/`, process: allowing(null) });
    expect([output, stderr]).toEqual([`corpgrid: refused ${target}\n`, `corpgrid: refused ${target}\n`]);
    expect(before).toEqual(expect.arrayContaining(sandboxes()));
  });

  it('loses its connections when it is stopped', async () => {
    const stop = new AbortController();
    const running = run({ run: `curl http://${target}/held`, process: allowing(target), signal: stop.signal });
    const [, response] = await once(server, 'request');
    const closed = once(response, 'close');
    stop.abort();
    await closed;
    expect((await running).result).toMatchObject({ ok: false, reason: 'stopped' });
  });

  it('has certificate authorities and no private keys', async () => {
    const script = 'head -c 27 /etc/ssl/certs/ca-certificates.crt; test ! -e /etc/ssl/private';
    expect(await outputOf({ run: script, process: allowing(null) })).toBe('-----BEGIN CERTIFICATE-----');
  });
});

it('mounts a shared folder read-only', async () => {
  const { folder: path } = writeLayer(folder, { 'a.txt': 'shared' });
  chmodSync(path, 0o777);
  const { output, stderr } = await run({
    job: 'mounts',
    run: 'touch /data/set/b; cat /data/set/a.txt',
    process: { sharedFolders: [{ name: 'set', path }] },
  });
  expect([output, existsSync(`${path}/b`)]).toEqual(['shared', false]);
  expect(stderr).toContain('Read-only file system');
});

describe('a command with a secret', () => {
  const process = { env: { TOKEN: 'hunter2' }, secrets: ['hunter2'] };

  it('does not show it in the reason for its failure, or in the log of a module', async () => {
    expect(await reasonOf({ run: 'echo "bad key $TOKEN" >&2; exit 1', process })).toMatch(/its stderr ends: bad key \*\*\*$/);
    expect((await run({ module: '#!/bin/sh\necho $TOKEN', process })).stdout).toBe('***\n');
  });
});
