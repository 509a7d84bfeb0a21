import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { expect, it } from 'vitest';

import { BulkWork } from '#agent/bulk/bulk-work.ts';
import { FULL_SPEED } from '#agent/bulk/speed-rules.ts';
import { inspectFile } from '#agent/inference/model-file.ts';
import { fetchRanges } from '#agent/models/fetch-ranges.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { MIB } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { serveListed } from '#tests/support/listed-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.runIf(process.platform === 'linux')(
  'a model downloads at full speed beside the user, and stays out of the page cache until it is verified',
  async () => {
    const [size, bulk] = [8 * MIB, new BulkWork(virtualHost(1), true)];
    bulk.update({ ...UNKNOWN_VITALS, power: 'mains', owner: 'present' });
    const [served, sha256] = [await serveListed(Buffer.alloc(5 * size, 1)), sha256Hex(Buffer.alloc(size, 1))];
    const parts = Array.from({ length: 5 }, (_, n) => ({ offset: n * size, size, sha256 }));
    const file = path.join(await temporaryFolder('model'), 'model.gguf');
    const transfer = served.transfer({ pace: bulk.pace('a model', FULL_SPEED) });
    await fetchRanges(parts, { method: 'GET', url: '/object', headers: {} }, { path: file, transfer, onProgress() {} });
    const cachedBytes = (): number => Number(execFileSync('fincore', ['-nb', '-o', 'RES', file], { encoding: 'utf8' }));
    expect(cachedBytes()).toBeLessThan(size);
    await inspectFile(file);
    expect(cachedBytes()).toBeGreaterThan(size);
  },
);
