import { readFileSync } from 'node:fs';
import { devNull } from 'node:os';
import path from 'node:path';

import { expect, it, onTestFinished, vi } from 'vitest';

import { createDrivers } from '#agent/driver-registry.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { readManifest } from '#runtime/environments/archive.ts';
import { realHost } from '#runtime/host.ts';
import { archiveOf, PLATFORM } from '#tests/support/environments.ts';
import { serve, shellRegistry } from '#tests/support/image-registry.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function build(resources: ReturnType<typeof shellRegistry>) {
  await using registry = await serve(resources);
  vi.stubEnv('CORPGRID_BUILD_REGISTRIES', registry.url.origin);
  onTestFinished(() => void vi.unstubAllEnvs());
  const folder = await temporaryFolder('build');
  const { sandbox } = await findSandbox();
  const driver = createDrivers({ host: realHost(), sandbox, gpus: null, trialFolder: folder }).find(({ kind }) => kind === 'process');
  const outputPath = path.join(folder, 'archive');
  const order = { request: { image: `${registry.url.host}/shell:latest` }, platform: PLATFORM } as const;
  const result = await driver?.run({
    modulePath: '',
    args: [],
    inputPath: devNull,
    outputPath,
    limits: { memoryMiB: 2048, timeoutSeconds: 240, outputMiB: 64 },
    process: { argv: ['corpgrid-build'], env: {}, layers: [], okExitCodes: [0], cores: 1, gpus: 0, build: order },
    signal: new AbortController().signal,
  });
  await driver?.close?.();
  return { result, outputPath };
}

it('packs an image that crane pulled, although crane keeps its layers private', { timeout: 300_000 }, async () => {
  const { result, outputPath } = await build(shellRegistry());
  expect(result, JSON.stringify(result)).toMatchObject({ ok: true });
  expect(await readManifest(archiveOf(readFileSync(outputPath), ''))).toMatchObject({
    layout: 'root',
    lock: expect.stringContaining('/shell@sha256:') as string,
  });
});
