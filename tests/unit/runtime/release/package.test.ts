import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { generateKeyPair } from '#runtime/identity/keys.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { enginePackages, lockedPackages } from '#runtime/release/locked-packages.ts';
import { PackageError, verifyPackage } from '#runtime/release/open-package.ts';
import { packAgent } from '#runtime/release/pack-agent.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const key = generateKeyPair();
const files = new Map(
  Object.entries({ 'z.js': 'last\n', 'a/b/c.js': 'first', empty: '' }).map(([name, text]) => [name, Buffer.from(text)]),
);
const pack = (): Promise<Buffer> => packAgent({ key, version: '1.2.3', createdAt: 5, contents: { entry: 'z.js', files } });

describe('an agent package', () => {
  it('unpacks to the files that were packed, and is the same each time', async () => {
    const folder = await temporaryFolder('package');
    const verified = verifyPackage(await pack(), key.publicKey);
    expect(verified.manifest).toMatchObject({ version: '1.2.3', createdAt: 5, entry: 'z.js' });
    expect(await verified.unpack(folder)).toHaveLength(3);
    for (const [name, bytes] of files) expect(await readFile(path.join(folder, name))).toEqual(bytes);
    expect(verifyPackage(await pack(), key.publicKey).release).toBe(verified.release);
  });

  it('is refused with any byte changed, cut off, extended, or under another key', async () => {
    const bytes = await pack();
    const changed = [...bytes.keys()].map((at) => Buffer.from(bytes.map((byte, index) => (index === at ? byte ^ 0x20 : byte))));
    for (const wrong of [...changed, bytes.subarray(0, -1), bytes.subarray(0, 30), Buffer.alloc(0), Buffer.concat([bytes, Buffer.of(0)])]) {
      expect(() => verifyPackage(wrong, key.publicKey)).toThrow(PackageError);
    }
    expect(() => verifyPackage(bytes, generateKeyPair().publicKey)).toThrow('not signed by the key');
  });
});

describe('the packages of an engine', () => {
  it('are those of one platform, and the coordinator knows them all', async () => {
    const file = path.join(ROOT, 'agent/engines/vulkan/package-lock.json');
    const windows = lockedPackages(file, { os: 'win32', cpu: 'x64' });
    expect(windows.map(({ name }) => name)).toEqual(['@node-llama-cpp/win-x64-vulkan']);
    expect(lockedPackages(file, { os: 'darwin', cpu: 'arm64' })).toEqual([]);
    expect(enginePackages().get(windows[0]?.sha512 ?? '')).toEqual(windows[0]);
  });
});
