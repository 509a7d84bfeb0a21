import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { TLSSocket } from 'node:tls';

import { expect, it, onTestFinished } from 'vitest';

import { connectExternal, refuseOld } from '#runtime/database/external-database.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

function server(number: string, version: string): Parameters<typeof refuseOld>[0] {
  // Fakes the reply, because the package has no server that old.
  return { query: async <Row extends object>() => [{ number, version }] as unknown as Row[] };
}

it.each([
  ['150000', '15.0'],
  ['180004', '18.4'],
])('PostgreSQL %s is new enough', async (number, version) => {
  await refuseOld(server(number, version), 'db:5432/grid');
});

it('PostgreSQL 14 is refused, with its version and the fix', async () => {
  await expect(refuseOld(server('140019', '14.19 (Debian)'), 'db:5432/grid')).rejects.toMatchObject({
    code: 'DATABASE',
    message: 'The server at db:5432/grid is PostgreSQL 14.19 (Debian); CorpGrid needs 15 or newer.',
    path: 'DATABASE_URL',
    fix: expect.stringContaining('Upgrade'),
  });
});

it.each([
  { host: 'localhost', name: 'localhost', advice: 'sslmode=verify-full&sslrootcert=' },
  { host: '127.0.0.1', name: 'db.example.com', advice: 'uselibpqcompat=true&sslmode=verify-ca&sslrootcert=' },
])('names sslrootcert for $host with an unknown authority, and that advice completes the TLS handshake', async ({ host, name, advice }) => {
  const { caFile, certFile, keyFile } = await writeCompanyCertificate(await temporaryFolder('authority'), {
    type: 'dns',
    value: name,
  });
  const identity = { cert: await readFile(certFile), key: await readFile(keyFile) };
  let startUp = '';
  const listener = createServer((socket) =>
    socket.once('data', () => {
      socket.write('S');
      const secure = new TLSSocket(socket, { isServer: true, ...identity }).on('error', () => undefined);
      secure.once('data', (bytes) => ((startUp = String(bytes)), secure.end()));
    }),
  ).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  onTestFinished(() => void listener.close());
  const url = `postgres://grid:secret@${host}:${(listener.address() as AddressInfo).port}/grid`;
  await expect(connectExternal(`${url}?sslmode=verify-full`)).rejects.toMatchObject({ fix: expect.stringContaining(`?${advice}`) });
  expect(startUp).toBe('');
  await expect(connectExternal(`${url}?${advice}${caFile}`)).rejects.toThrow('terminated');
  expect(startUp).toContain('user\0grid');
});
