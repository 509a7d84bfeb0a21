import dns from 'node:dns';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';

import { describe, expect, onTestFinished, test, vi } from 'vitest';

import { npmLockOf } from '#agent/builds/npm.ts';
import { compiledRequirements, plannedRequirements } from '#agent/builds/pip.ts';
import { createRelay } from '#agent/builds/source-relay.ts';
import { readRegistry } from '#agent/builds/sources/image-sources.ts';
import { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

describe('a submitter', () => {
  const spec = { version: 1, name: 'x', run: ['true'], shards: { count: 1 } };

  test.each([
    { build: { request: { conda: ['a'] }, platform: 'linux-x64' } },
    { environmentBuild: { environment: 'a'.repeat(64), job: '00000000-0000-4000-8000-000000000000' } },
  ])('cannot set %j', (field) => {
    expect(JobSpec.safeParse(spec).success).toBe(true);
    expect(JobSpec.safeParse({ ...spec, ...field }).error?.issues).toMatchObject([{ code: 'unrecognized_keys' }]);
  });

  test.each([
    { conda: ['--file=x'] },
    { conda: ['https://other.example/c::a'] },
    { conda: ['a'], channels: ['../c'] },
    { pip: ['-e.'] },
    { pip: ['a==1\n--no-index'] },
    { pip: ['a==1 --hash=sha256:aa -i x'] },
    { npm: { manifest: { dependencies: { '-g': '1' } } } },
    { image: '--insecure' },
  ])('cannot pass an option or a source as %j', (request) => {
    expect(EnvironmentRequest.safeParse(request).success).toBe(false);
  });
});

describe('a registry', () => {
  const registry = (name: string, listed?: string) =>
    readRegistry(name, { env: { CORPGRID_BUILD_REGISTRIES: listed }, home: '/h', read: () => undefined });

  test.each(['localhost.example', '127.example:8443'])('named %s is not taken for loopback, so the proxy checks its address', (name) => {
    expect(registry(name)).toMatchObject({ isRelayed: false, isNamed: false });
  });

  test('on loopback is allowed only if the builder lists it', () => {
    expect(registry('localhost:5000').isAllowed).toBe(false);
    expect(registry('localhost:5000', 'localhost:5000')).toMatchObject({ isAllowed: true, isRelayed: true });
  });
});

async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const UNPACED = { signal: new AbortController().signal };

test('a relay resolves its source once for all connections, and again after a failure', async () => {
  using lookup = vi.spyOn(dns.promises, 'lookup').mockRejectedValueOnce(new Error('no reply'));
  const origin = await serve((_request, response) => response.writeHead(200, { connection: 'close' }).end());
  const source = { url: new URL(origin.replace('127.0.0.1', 'localhost')) };
  const handler = createRelay({ source, alias: 'http://source-1.invalid', hasLinks: false, proxy: undefined, authorities: [] });
  const relay = await serve((request, response) => void handler(request, response, { path: request.url ?? '', note() {}, paced: UNPACED }));
  const status = async () => (await fetch(`${relay}/a.whl`)).status;
  expect([await status(), ...(await Promise.all([status(), status()])), await status()]).toEqual([502, 200, 200, 200]);
  expect(lookup).toHaveBeenCalledTimes(2);
});

test('a request for a range of a page does not reveal the credentials in its links', async () => {
  const origin = await serve(({ headers }, response) => {
    const status = headers.authorization === 'Basic dTpw' ? (headers.range === undefined ? 200 : 206) : 401;
    response.writeHead(status, { 'content-type': 'text/html' }).end(`<a href="http://u:p@${headers.host}/a.whl">`);
  });
  const source = { url: new URL(`${origin}/simple`), authorization: 'Basic dTpw' };
  const handler = createRelay({ source, alias: 'http://source-1.invalid', hasLinks: true, proxy: undefined, authorities: [] });
  const relay = await serve((request, response) => void handler(request, response, { path: request.url ?? '', note() {}, paced: UNPACED }));
  const getRange = (path: string) => fetch(relay + path, { headers: { range: 'bytes=0-' } });
  expect(await (await getRange('/simple/a/')).text()).toBe('<a href="http://source-1.invalid/a.whl">');
  expect((await getRange('/a.whl')).status).toBe(206);
});

test.each([
  ['an HTML index', 'text/html', '<a class="f" href="../../files/a&#43;1.whl#sha256=0">/private/backup.zip</a>'],
  ['a JSON index', 'application/vnd.pypi.simple.v1+json', '{"files":[{"url":"/files/a%2B1.whl"}],"versions":["1"]}'],
  ['an npm registry', 'application/json', '{"versions":{"1":{"dist":{"tarball":"ORIGIN/files/a+1.whl"}}},"url":"/private/backup.zip"}'],
])('the login of %s reaches no archive that its pages do not list', async (_name, type, page) => {
  const origin = await serve((_request, response) => response.writeHead(200, { 'content-type': type }).end(page.replace('ORIGIN', origin)));
  const source = { url: new URL(`${origin}/simple`), authorization: 'Basic dTpw' };
  const handler = createRelay({ source, alias: 'http://source-1.invalid', hasLinks: true, proxy: undefined, authorities: [] });
  const relay = await serve((request, response) => void handler(request, response, { path: request.url ?? '', note() {}, paced: UNPACED }));
  const statuses = [];
  for (const path of [
    '/files/a%2B1.whl',
    '/simple/a/',
    '/files/a%2B1.whl',
    '/files/a+1.whl.metadata',
    '/private/backup.zip',
    '/simple2/b.conda',
  ])
    statuses.push((await fetch(relay + path)).status);
  expect(statuses).toEqual([403, 200, 200, 200, 403, 403]);
});

test('the relay of a public source leaves redirects and failures to the sandbox, whose proxy checks each host', async () => {
  const origin = await serve(({ url }, response) =>
    url === '/cut' ? response.destroy() : response.writeHead(302, { location: '/cut' }).end(),
  );
  const options = { alias: 'http://source-1.invalid', hasLinks: true, isOptional: true, proxy: undefined, authorities: [] };
  const handler = createRelay({ ...options, source: { url: new URL(origin) } });
  const context = { note: () => undefined, paced: { signal: new AbortController().signal } };
  const relay = await serve((request, response) => void handler(request, response, { ...context, path: request.url ?? '' }));
  for (const path of ['/moved', '/cut'])
    expect((await fetch(relay + path, { redirect: 'manual' })).headers.get('location')).toBe(origin + path);
});

describe('locks', () => {
  test('a Python package from a URL is not replaced by the index’s package of that name', () => {
    const output =
      'Would install 3 packages\n - a==0.9\n + a==1.0+cpu\n + b @ https://x.example/b.whl\n + c==2 (from https://x.example/c.whl)\n';
    expect(plannedRequirements(output)).toEqual(['a==1.0+cpu', 'b @ https://x.example/b.whl', 'c @ https://x.example/c.whl']);
  });

  test('a compiled requirement has its hashes on its line', () => {
    expect(compiledRequirements('a==1 \\\n    --hash=sha256:aa\nb==2\n')).toEqual(['a==1 --hash=sha256:aa', 'b==2']);
  });

  test('an npm tag becomes a version', () => {
    const peerDependenciesMeta = { b: { optional: true } };
    const packages = { 'node_modules/a': { version: '1.2.0' } };
    const own = { dependencies: { a: '1.2.0' }, peerDependenciesMeta };
    expect(npmLockOf({ dependencies: { a: 'latest' }, peerDependenciesMeta }, packages)).toEqual({
      manifest: own,
      packages: { ...packages, '': own },
    });
  });
});
