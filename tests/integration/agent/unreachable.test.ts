import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

import { expect, it, onTestFinished } from 'vitest';

import { startAgent } from '#agent/agent.ts';
import { writeMembership } from '#agent/state/enrol.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

it('an agent that cannot connect logs the reason once', async () => {
  let calls = 0;
  const nobody = createServer((_request, response) => {
    calls += 1;
    response.writeHead(404, { connection: 'close' }).end();
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void nobody.close());
  await once(nobody, 'listening');
  const url = `http://127.0.0.1:${(nobody.address() as AddressInfo).port}`;
  const stateFolder = await temporaryFolder('unreachable');
  await writeMembership(stateFolder, { url, device: 'dev-0123456789', gridKey: generateKeyPair().publicKey, name: 'lost' });
  const log = logRecord();
  const agent = await startAgent({
    stateFolder,
    url: undefined,
    token: undefined,
    name: undefined,
    slots: 1,
    models: [],
    modelsDiskBytes: 0,
    contextSize: 512,
    sequences: 1,
    version: '0.0.0',
    log: log as unknown as Log,
    onRefused: () => undefined,
    onState: () => undefined,
    onFailed: () => undefined,
  });
  await waitUntil('it has tried several times', () => calls > 3);
  await agent.stop();
  const output = log.lines.filter((line) => line.includes('cannot be reached'));
  expect(output).toEqual([expect.stringContaining('Unexpected server response: 404')]);
});
