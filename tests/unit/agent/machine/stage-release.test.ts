import { mkdir, readdir } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { stageUpdate } from '#agent/machine/stage-release.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { packAgent } from '#runtime/release/pack-agent.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a machine stages only a newer package of the key that it opted in to, whatever its coordinator sends', async () => {
  const folder = await temporaryFolder('stage');
  await mkdir(path.join(folder, 'releases'));
  const [key, gridKey] = [generateKeyPair(), generateKeyPair().publicKey];
  const bytes = await packAgent({
    key,
    version: '2',
    createdAt: 10,
    contents: { entry: 'm.js', files: new Map([['m.js', Buffer.of(1)]]) },
  });
  const body = { sha256: sha256Hex(bytes), size: bytes.length, bytes: new Uint8Array(bytes) };
  const transfer = { gridUrl: '', signal: new AbortController().signal, after: () => ({ cancel() {} }), random: () => 0 };
  const stage = (settings: object) =>
    stageUpdate(folder, { gridKey, release: '0'.repeat(64), entry: '', signedAt: 10, args: [], ...settings }, body, transfer);

  await expect(stage({})).rejects.toThrow('did not opt in');
  await expect(stage({ releaseKey: gridKey })).rejects.toThrow('not signed by the key');
  await expect(stage({ releaseKey: key.publicKey, signedAt: 11 })).rejects.toThrow('signed before');
  await expect(stage({ releaseKey: key.publicKey, release: body.sha256 })).rejects.toThrow('already runs');
  expect(await readdir(path.join(folder, 'releases'))).toEqual([]);
  const id = body.sha256.slice(0, 16);
  expect(await stage({ releaseKey: key.publicKey })).toEqual({ release: body.sha256, entry: `releases/${id}/m.js`, signedAt: 10 });
  expect(await readdir(path.join(folder, 'releases'), { recursive: true })).toEqual([id, `${id}/m.js`]);
});
