import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';

import { expect } from 'vitest';

import { withBuilds } from '#agent/builds/build-driver.ts';
import { openBuildCache } from '#agent/bundle/build-cache.ts';
import { LayerCache } from '#agent/bundle/layer-cache.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import { type ArchiveSource, openManifest, readHead, readManifest } from '#runtime/environments/archive.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { anySandbox as sandbox } from '#tests/support/command-driver.ts';
import { PLATFORM } from '#tests/support/environments.ts';
import { runCommand } from '#tests/support/run-command.ts';

/** A tenant's view of a builder's caches in `folder`. */
export function buildCacheIn(folder: string, tenant = 'a', layers?: LayerCache, now = Date.now) {
  mkdirSync(folder, { recursive: true });
  const transfer = { gridUrl: '', signal: new AbortController().signal, after: () => expect.unreachable(), random: () => 0 };
  return openBuildCache({ folder, now, layers }, { tenant }, transfer, () => undefined);
}

/** Returns a function that builds with the real package managers and one cache. `env` names their sources. */
export function layerBuilder(parent: string, env: Readonly<Record<string, string | undefined>>) {
  const folder = mkdtempSync(path.join(parent, 'builder-'));
  const layers = new LayerCache({ folder: path.join(folder, 'builds'), now: Date.now, maxBytes: () => Promise.resolve(Infinity) });
  const context = { host: realHost(), sandbox, gpus: null, trialFolder: parent };
  const outputPath = path.join(folder, 'archive');
  return async (request: EnvironmentRequest, { isClean = false, now = Date.now } = {}) => {
    const driver = withBuilds(createProcessDriver(context), context, () => ({ env, home: folder, read: () => undefined }));
    const { result, stderr } = await runCommand(driver, parent, {
      outputPath,
      buildCache: buildCacheIn(path.join(folder, 'cache'), 'a', isClean ? undefined : layers, now),
      limits: { memoryMiB: 4096, timeoutSeconds: 200, outputMiB: 512 },
      process: { build: { platform: PLATFORM, request } },
    });
    await driver.close();
    expect(result, stderr).toMatchObject({ ok: true });
    const bytes = readFileSync(outputPath);
    rmSync(outputPath);
    const archive: ArchiveSource = { size: bytes.length, read: async (start, end, take) => take(bytes.subarray(start, end)) };
    return { stderr, sha256: sha256Hex(bytes), manifest: openManifest(await readHead(archive), (await readManifest(archive)).id) };
  };
}
