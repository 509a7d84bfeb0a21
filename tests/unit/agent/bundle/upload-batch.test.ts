import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { uploadBatch } from '#agent/bundle/upload-file.ts';
import { MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';
import { TIMERS } from '#sdk/client/grid-client.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a backlog of outputs is not read into memory at once', async () => {
  const server = createServer((request, response) => void request.resume().on('end', () => response.end()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const file = path.join(await temporaryFolder('outputs'), 'output');
  // The limit counts the declared sizes.
  await writeFile(file, 'output');
  const transfer = {
    ...TIMERS,
    gridUrl: `http://127.0.0.1:${server.address().port}`,
    random: () => 0,
    signal: new AbortController().signal,
  };
  const outputs = [{ file, output: { sha256: 'a'.repeat(64), size: MAX_BATCH_BYTES } }];
  const upload = () => uploadBatch(outputs, { method: 'PUT', url: '/batch', headers: {} }, transfer);
  const outcomes = await Promise.allSettled(Array.from({ length: 40 }, upload));
  expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(31);
  await expect(upload()).resolves.toBeUndefined();
});
